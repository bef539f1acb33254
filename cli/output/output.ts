import { styleText } from "node:util";
import type { Fault } from "../../lib/errors.ts";
import { plain, plainJson } from "../../lib/plain.ts";
import { problemsOf } from "../boundary.ts";
import { renderTable } from "./table.ts";

type Style = Parameters<typeof styleText>[0];

/** A text with the colour that it has on a terminal. */
interface Painted {
  readonly style: Style;
  readonly text: string;
}

/** A part of a line that a person reads. */
export type Part = string | Painted;

/** Colours a text. The colour is used only on a terminal, and not if NO_COLOR is set. */
export function paint(style: Style, text: string): Painted {
  return { style, text };
}

/** Prints a line of the result to stdout. */
export function print(...parts: readonly Part[]): void {
  writeLine(process.stdout, parts);
}

/** Prints a line that is not part of the result to stderr. */
export function note(...parts: readonly Part[]): void {
  writeLine(process.stderr, parts);
}

function writeLine(stream: NodeJS.WriteStream, parts: readonly Part[]): void {
  stream.write(`${textOf(stream, parts)}\n`);
}

/**
 * Joins the parts of a line that a person reads. Names and messages in it come from other machines,
 * so control characters and line breaks are removed. Otherwise they could control the user's
 * terminal.
 */
function textOf(stream: NodeJS.WriteStream, parts: readonly Part[]): string {
  return parts
    .map((part) =>
      typeof part === "string" ? plain(part) : styleText(part.style, plain(part.text), { stream }),
    )
    .join("");
}

/** Prints an answer of the API as JSON. */
export function printJson(value: unknown): void {
  process.stdout.write(`${plainJson(value, 2)}\n`);
}

/** Prints a value as one line of JSON. */
export function printJsonLine(value: unknown): void {
  process.stdout.write(`${plainJson(value)}\n`);
}

/** Returns the text that `print` would print, without the line end. */
export function printable(...parts: readonly Part[]): string {
  return textOf(process.stdout, parts);
}

/** The control characters that a task may send to a terminal: colours and tabs. */
const COLOUR_OR_TAB = new RegExp(String.raw`(\u001B\[[\d;:]*m|\t)`, "u");
const COLOURS_END = "\u001B[0m";

/**
 * Makes a line of a task's output safe for a terminal. The line keeps its colours, which end with
 * the line. All other control characters are removed, because a task could use them to overwrite
 * the lines of other tasks or to change the clipboard.
 */
export function plainOutput(output: string): string {
  const pieces = output.split(COLOUR_OR_TAB);
  const shown = pieces.map((piece, at) => (at % 2 === 0 ? plain(piece) : piece)).join("");
  return shown.includes("\u001B") ? `${shown}${COLOURS_END}` : shown;
}

/** Prints a table to stdout. On a terminal, lines are cut to its width. */
export function printTable(
  header: readonly string[],
  rows: readonly (readonly string[])[],
  rowStyle: (row: number) => Style | null = () => null,
): void {
  const width = process.stdout.isTTY ? process.stdout.columns : 0;
  const [head = "", ...lines] = renderTable(header, rows, width > 0 ? width : null);
  print(paint("bold", head));
  for (const [row, line] of lines.entries()) {
    const style = rowStyle(row);
    print(style === null ? line : paint(style, line));
  }
}

/** Prints an error to stderr, as text or as JSON. */
export function printFault(reason: Fault, json: boolean): void {
  if (json) {
    process.stderr.write(`${plainJson(reason, 2)}\n`);
    return;
  }
  const [first = "", ...others] = reason.message.split("\n");
  note(paint("red", "Error:"), ` ${first}`);
  for (const line of others) note(line);
  if (reason.hint !== "") note(`Hint: ${reason.hint}`);
  // The message above already contains the first problem.
  const [, ...further] = problemsOf(reason);
  for (const problem of further.slice(0, MAX_PROBLEMS)) note(`Also: ${problem}`);
  if (further.length > MAX_PROBLEMS) note(`And ${further.length - MAX_PROBLEMS} more problems`);
}

const MAX_PROBLEMS = 20;
