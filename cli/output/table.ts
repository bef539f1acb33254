import { plain } from "../../lib/plain.ts";

const GAP = "  ";

/**
 * Formats a table as lines with aligned columns, the header first. Lines longer than `widthLimit`
 * are cut, so that they do not wrap on a terminal. Null means no limit.
 */
export function renderTable(
  header: readonly string[],
  rows: readonly (readonly string[])[],
  widthLimit: number | null,
): string[] {
  const lines = [header, ...rows].map((row) => row.map(plain));
  const last = header.length - 1;
  const widths = header.map((_, column) =>
    column === last ? 0 : Math.max(...lines.map((row) => row[column]?.length ?? 0)),
  );
  return lines.map((row) => {
    const line = row
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join(GAP)
      .trimEnd();
    return widthLimit !== null && line.length > widthLimit
      ? `${line.slice(0, Math.max(1, widthLimit - 1))}…`
      : line;
  });
}
