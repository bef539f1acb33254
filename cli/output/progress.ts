import type { createLogUpdate } from "log-update";
import { note, type Part } from "./output.ts";
import { isNews, liveLines, plainLine, type ProgressLine } from "./progress-lines.ts";

export type { ProgressLine };

const FRAMES = "⠋⠙⠹⠸⠼⠴⠦⠧⠇⠏";
const FRAME_MS = 80;

/**
 * Shows on stderr what a command is waiting for. A terminal gets one live line for each key, a pipe
 * gets a plain line for each change, and --quiet and --json get nothing. While a line is live,
 * print only through `note`. Call `close` in a `finally`.
 */
export class Progress {
  /** Whether the lines are redrawn in a terminal. */
  readonly isLive: boolean;
  readonly #isSilent: boolean;
  /** In a pipe, this holds the line that was last printed for each key. */
  readonly #lines = new Map<string, { line: ProgressLine; atMs: number }>();
  #screen: ReturnType<typeof createLogUpdate> | "loading" | null = null;
  #timer: NodeJS.Timeout | null = null;

  constructor({ json, quiet }: { readonly json: boolean; readonly quiet: boolean }) {
    this.#isSilent = json || quiet;
    // A terminal without a size, as some CI systems have, cannot be redrawn.
    const { isTTY, columns, rows } = process.stderr;
    this.isLive =
      !this.#isSilent && isTTY && columns > 0 && rows > 0 && process.env["TERM"] !== "dumb";
  }

  /** Adds or replaces the line of a key. It is cheap, and can be passed on as a callback. */
  readonly set = (line: ProgressLine): void => {
    if (this.#isSilent) return;
    if (line.isWarning) return this.note(`Warning: ${line.text}`);
    const atMs = performance.now();
    if (this.isLive) this.#timer ??= setInterval(() => this.#draw(), FRAME_MS).unref();
    else {
      const last = this.#lines.get(line.key);
      if (last !== undefined && !isNews(last.line, line, atMs - last.atMs)) return;
      note(plainLine(line));
    }
    this.#lines.set(line.key, { line, atMs });
  };

  /** Replaces all lines. */
  setAll(lines: readonly ProgressLine[]): void {
    if (this.isLive) this.#lines.clear();
    for (const line of lines) this.set(line);
  }

  /** Removes the line of a key. With a `text`, "KEY: TEXT" stays above the live lines. */
  finish(key: string, text?: string): void {
    this.#lines.delete(key);
    if (text === undefined) this.#draw();
    else this.note(plainLine({ key, text }));
  }

  /** Prints a line that stays, above the live lines. */
  note(...parts: readonly Part[]): void {
    if (this.#isSilent) return;
    this.#clear();
    note(...parts);
    this.#draw();
  }

  /** Prints the text at Ctrl-C. Returns a function that undoes this. */
  noteAtInterrupt(text: string): () => void {
    const explain = (): void => {
      this.close();
      this.note(text);
      if (process.listenerCount("SIGINT") === 0) process.kill(process.pid, "SIGINT");
    };
    process.once("SIGINT", explain);
    return () => process.off("SIGINT", explain);
  }

  /** Removes all live lines, for example before a question. A later `set` starts again. */
  close(): void {
    if (this.#timer !== null) clearInterval(this.#timer);
    this.#timer = null;
    this.#lines.clear();
    this.#draw();
  }

  #draw(): void {
    if (!this.isLive) return;
    const lines = [...this.#lines.values()].map(({ line }) => line);
    const mark = FRAMES.charAt(Math.floor(performance.now() / FRAME_MS) % FRAMES.length);
    if (lines.length === 0) this.#clear();
    else if (this.#screen === null) void this.#loadScreen();
    else if (this.#screen !== "loading")
      this.#screen(liveLines(lines, mark, process.stderr).join("\n"));
  }

  #clear(): void {
    if (typeof this.#screen === "function") this.#screen.clear();
  }

  /** The library needs as long to load as Node.js to start, so only a live line loads it. */
  async #loadScreen(): Promise<void> {
    this.#screen = "loading";
    const { createLogUpdate: create } = await import("log-update");
    // The cursor stays visible, so that no signal can leave the terminal without one.
    this.#screen = create(process.stderr, { showCursor: true });
    this.#draw();
  }
}
