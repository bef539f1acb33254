import { plain } from "../../lib/plain.ts";
import { bytes } from "./stats-table.ts";

/** What one service, image or node is doing. */
export interface ProgressLine {
  /** Names the line, and is shown at its start. */
  readonly key: string;
  readonly text: string;
  readonly doneBytes?: number;
  /** The line has a bar if this is known. */
  readonly totalBytes?: number;
  /** From 0 to 1. It gives a bar to work that is counted in steps or layers. */
  readonly fraction?: number;
  /** The text stays as a warning, and the line of the key does not change. */
  readonly isWarning?: true;
}

export interface Screen {
  readonly columns: number;
  readonly rows: number;
}

const MIN_BAR_COLUMNS = 8;
const MAX_BAR_COLUMNS = 30;

/**
 * Returns the lines for a terminal, each with `mark` in front. They leave the last column and the
 * last row free, so the terminal neither wraps nor scrolls. A text is cut before its figures are.
 */
export function liveLines(lines: readonly ProgressLine[], mark: string, screen: Screen): string[] {
  const width = screen.columns - 1;
  const room = Math.max(1, screen.rows - 1);
  const shown = lines.length > room ? lines.slice(0, room - 1) : lines;
  const longestKey = Math.max(0, ...shown.map(({ key }) => key.length));
  const keyWidth = Math.min(longestKey, Math.floor(width / 3));
  const barWidth = Math.min(MAX_BAR_COLUMNS, Math.max(MIN_BAR_COLUMNS, Math.floor(width / 6)));
  const drawn = shown.map((line) => {
    const head = `${mark} ${cut(plain(line.key), keyWidth).padEnd(keyWidth)}  `;
    const tail = [bar(line, barWidth), figures(line)].map((part) => part && `  ${part}`).join("");
    return head + cut(plain(line.text), width - head.length - tail.length) + tail;
  });
  if (shown.length < lines.length) drawn.push(`  and ${lines.length - shown.length} more`);
  return drawn.map((line) => cut(line, width));
}

/** Returns the line for a pipe or a file. */
export function plainLine(line: ProgressLine): string {
  const amount = figures(line);
  return `${line.key}: ${line.text}${amount === "" ? "" : ` (${amount})`}`;
}

/** In a pipe, a line in which only numbers have changed is repeated at most this often. */
const REPEAT_MS = 5_000;

/** Whether a pipe should get `next`, if it got `last` for the same key `agoMs` ago. */
export function isNews(last: ProgressLine, next: ProgressLine, agoMs: number): boolean {
  if (wordsOf(last) !== wordsOf(next)) return true;
  return agoMs >= REPEAT_MS && plainLine(last) !== plainLine(next);
}

function wordsOf({ text }: ProgressLine): string {
  return text.replaceAll(/[\d.]+/gu, "0");
}

function figures({ doneBytes, totalBytes }: ProgressLine): string {
  if (doneBytes === undefined) return "";
  return totalBytes === undefined ? bytes(doneBytes) : `${bytes(doneBytes)} / ${bytes(totalBytes)}`;
}

function bar({ doneBytes = 0, totalBytes = 0, fraction }: ProgressLine, width: number): string {
  const done = totalBytes > 0 ? doneBytes / totalBytes : fraction;
  if (done === undefined) return "";
  const full = Math.floor(width * Math.min(1, Math.max(0, done)));
  return "█".repeat(full).padEnd(width, "░");
}

function cut(text: string, width: number): string {
  if (text.length <= width) return text;
  return width < 1 ? "" : `${text.slice(0, width - 1)}…`;
}
