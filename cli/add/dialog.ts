import { ask } from "../../runtime/local/prompt.ts";
import type { Progress, ProgressLine } from "../output/progress.ts";

/** Shares one terminal between the live lines of several machines and their questions. */
export class Dialog {
  readonly canAsk: boolean = process.stdin.isTTY && process.stderr.isTTY;
  readonly #progress: Progress;
  readonly #lines = new Map<string, ProgressLine>();
  /** What waits until the open question is answered. Null if none is open. */
  #held: string[] | null = null;
  #turn: Promise<unknown> = Promise.resolve();

  constructor(progress: Progress) {
    this.#progress = progress;
  }

  set(line: ProgressLine): void {
    this.#lines.set(line.key, line);
    if (this.#held === null) this.#progress.set(line);
  }

  /** Removes the live line of a key. */
  finish(key: string): void {
    this.#lines.delete(key);
    if (this.#held === null) this.#progress.finish(key);
  }

  note(text: string): void {
    if (this.#held === null) this.#progress.note(text);
    else this.#held.push(text);
  }

  /** Waits for earlier questions. Returns an empty text if there is no answer. */
  ask(question: string, echo: "shown" | "hidden"): Promise<string> {
    const answer = this.#turn.then(async () => {
      const held: string[] = [];
      this.#held = held;
      this.#progress.close();
      const text = await ask(question, echo);
      this.#held = null;
      for (const each of held) this.#progress.note(each);
      for (const line of this.#lines.values()) this.#progress.set(line);
      return text;
    });
    this.#turn = answer;
    return answer;
  }
}
