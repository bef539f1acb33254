import { plain, plainJson } from "../../lib/plain.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { drained } from "../streams.ts";
import type { SourceLine } from "./log-merge.ts";
import { paint, plainOutput, printable } from "./output.ts";

const COLOURS = [
  "cyan",
  "yellow",
  "green",
  "magenta",
  "blue",
  "cyanBright",
  "yellowBright",
  "greenBright",
] as const;
/** Lines are batched up to this length, because each write is a system call. */
const WRITE_CHARACTERS = 64 * 1024;

interface LogFormat {
  readonly json: boolean;
  /** Whether the names of the slots are left out. */
  readonly quiet: boolean;
  readonly timestamps: boolean;
}

/**
 * Prints the output of tasks to stdout. A file or a program gets it unchanged. A terminal gets it
 * without dangerous control characters.
 */
export class LogPrinter {
  readonly #format: LogFormat;
  readonly #slotWidth: number;
  readonly #prefixes = new Map<string, string>();
  #unwritten = "";
  /** Resolves when stdout has room again. Null while it has room. */
  #room: Promise<void> | null = null;

  constructor(format: LogFormat, tasks: readonly Pick<TaskView, "slot">[]) {
    this.#format = format;
    this.#slotWidth = Math.max(0, ...tasks.map(({ slot }) => slot.length));
  }

  /**
   * Prints lines, reading them only as fast as stdout accepts them. Several calls may run at once.
   */
  async printAll(lines: AsyncIterable<SourceLine<TaskView>>): Promise<void> {
    try {
      for await (const line of lines) {
        if (this.#unwritten === "") setImmediate(() => this.#write());
        this.#unwritten += `${this.#textOf(line)}\n`;
        if (this.#unwritten.length >= WRITE_CHARACTERS) this.#write();
        if (this.#room !== null) await this.#room;
      }
    } finally {
      this.#write();
    }
  }

  #write(): void {
    const text = this.#unwritten;
    this.#unwritten = "";
    if (text === "" || process.stdout.write(text)) return;
    this.#room ??= drained(process.stdout).finally(() => (this.#room = null));
  }

  #textOf({ source: { id, slot }, stream, time, text }: SourceLine<TaskView>): string {
    const { json, quiet, timestamps } = this.#format;
    if (json) return plainJson({ task: id, slot, stream, time, text });
    const before = (quiet ? "" : this.#prefixOf(slot)) + (timestamps ? `${plain(time)} ` : "");
    return before + (process.stdout.isTTY ? plainOutput(text) : text);
  }

  #prefixOf(slot: string): string {
    const known = this.#prefixes.get(slot);
    if (known !== undefined) return known;
    const colour = COLOURS[this.#prefixes.size % COLOURS.length] ?? "cyan";
    const prefix = printable(paint(colour, `${slot.padEnd(this.#slotWidth)} |`), " ");
    this.#prefixes.set(slot, prefix);
    return prefix;
  }
}
