import { quantile } from "../consensus/numbers.ts";
import { say } from "../runtime/machine.ts";

export function row(label: string, ...cells: readonly (string | number)[]): void {
  say(label.padEnd(54) + cells.map((cell) => String(cell).padStart(12)).join(""));
}

export function heading(label: string, ...columns: readonly string[]): void {
  say("");
  row(label, ...columns);
}

/** The median and the 99th percentile. */
export function spread(values: readonly number[]): string[] {
  return [0.5, 0.99].map((part) => quantile(values, part).toFixed(2));
}
