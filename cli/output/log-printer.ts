import { plain, plainJson } from "../../lib/plain.ts";
import type { LogLineView } from "../../contract/tasks.ts";
import { drained } from "../streams.ts";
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

type Line = LogLineView & Readonly<Record<"task" | "slot", string>>;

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
  #slotWidth = 0;
  readonly #prefixes = new Map<string, string>();
  #unwritten = "";
  /** Resolves when stdout has room again. Null while it has room. */
  #room: Promise<void> | null = null;

  constructor(format: LogFormat) {
    this.#format = format;
  }

  /** Aligns the lines of these slots. Call it before they are printed. */
  makeRoomFor(slots: readonly string[]): void {
    for (const { length } of slots) this.#slotWidth = Math.max(this.#slotWidth, length);
  }

  /**
   * Prints lines, reading them only as fast as stdout accepts them. Several calls may run at once.
   */
  async printAll(lines: AsyncIterable<Line | readonly Line[]>): Promise<void> {
    try {
      for await (const next of lines) {
        if (this.#unwritten === "") setImmediate(() => this.#write());
        for (const line of "text" in next ? [next] : next)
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

  #textOf({ task, slot, stream, time, text }: Line): string {
    const { json, quiet, timestamps } = this.#format;
    if (json) return plainJson({ task, slot, stream, time, text });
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
