import { plain } from "../../lib/plain.ts";
import { paint, type Part } from "../output/output.ts";
import { renderTable } from "../output/table.ts";
import type { Table } from "../output/views.ts";

/** What a watch shows at one moment. */
export interface Frame {
  readonly title: string;
  /** Whether the title says that the cluster has not answered. */
  readonly isFault: boolean;
  readonly table: Table | null;
  readonly warnings: readonly string[];
}

export interface Size {
  readonly columns: number;
  readonly rows: number;
}

/**
 * Returns the lines of a frame. With a `size`, they fit a terminal and leave its last row to the
 * cursor. If the table is too long for that, its rows with a problem stay.
 */
export function frameLines(frame: Frame, size: Size | null): readonly Part[] {
  const columns = size?.columns ?? null;
  const room = size === null ? Infinity : Math.max(1, size.rows - 1);
  const title = wrapped(frame.title, columns).map((line) =>
    paint(frame.isFault ? "red" : "dim", line),
  );
  const warnings = frame.warnings
    .flatMap((text) => wrapped(`Warning: ${text}`, columns))
    .slice(0, Math.floor(room / 3))
    .map((line) => paint("yellow", line));
  const left = room - title.length - warnings.length;
  const table = frame.table === null ? [] : tableLines(frame.table, columns, left);
  return [...title, ...table, ...warnings].slice(0, room);
}

function tableLines({ header, rows, styles }: Table, columns: number | null, room: number): Part[] {
  const isProblem = (row: number): boolean => styles[row] === "red" || styles[row] === "yellow";
  const shown = [...rows.keys()]
    .toSorted((a, b) => Number(isProblem(b)) - Number(isProblem(a)))
    .slice(0, rows.length < room ? rows.length : Math.max(0, room - 2))
    .toSorted((a, b) => a - b);
  const cells = shown.map((row) => rows[row] ?? []);
  const [head = "", ...lines] = renderTable(header, cells, columns);
  const painted = shown.map((row, at) => {
    const [line = "", style = null] = [lines[at], styles[row]];
    return style === null ? line : paint(style, line);
  });
  const hidden = rows.length - shown.length;
  const problems = [...rows.keys()].filter(isProblem).length - shown.filter(isProblem).length;
  const more = `… and ${hidden} more${problems === 0 ? "" : `, ${problems} with a problem`}`;
  return [paint("bold", head), ...painted, ...(hidden === 0 ? [] : [paint("dim", more)])];
}

/** Breaks a text into lines, between words where that is possible. */
function wrapped(text: string, columns: number | null): readonly string[] {
  if (columns === null) return [text];
  const line = new RegExp(String.raw`\S.{0,${columns - 1}}(?= |$)|\S{1,${columns}}`, "gu");
  return plain(text).match(line) ?? [];
}
