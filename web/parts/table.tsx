import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { number } from "../format.ts";
import { Search } from "./text.tsx";

const PAGE_ROWS = 100;
/** A shorter table needs no filter. */
const FILTER_ROWS = 15;

interface Props<Row> {
  /** What the rows are, such as "tasks". */
  readonly of: string;
  /** Null if they could not be read. */
  readonly rows: readonly Row[] | null;
  readonly columns: Readonly<Record<string, (row: Row) => ComponentChildren>>;
  readonly keyOf: (row: Row) => string;
  /** The text in which the filter searches. Without it there is no filter. */
  readonly textOf?: (row: Row) => string;
  readonly empty?: ComponentChildren;
}

/** On a phone, each row becomes a card. */
export function Table<Row>({ of, rows, columns, keyOf, textOf, empty }: Props<Row>): VNode {
  const [filter, setFilter] = useState("");
  const [limit, setLimit] = useState(PAGE_ROWS);
  if (rows === null) return <p class="empty">The {of} cannot be read now.</p>;
  if (rows.length === 0) return <p class="empty">{empty ?? `There are no ${of}.`}</p>;
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  const found = rows.filter((row) =>
    words.every((word) => textOf?.(row).toLowerCase().includes(word)),
  );
  return (
    <>
      {textOf && (rows.length > FILTER_ROWS || filter !== "") && (
        <div class="toolbar">
          <Search label="Filter" text={filter} onChange={setFilter} />
          <span class="dim">
            {words.length > 0 && `${number(found.length)} of `}
            {number(rows.length)} {of}
          </span>
        </div>
      )}
      <table aria-label={of}>
        <thead>
          <tr>
            {Object.keys(columns).map((title) => (
              <th key={title} scope="col">
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {found.slice(0, limit).map((row) => (
            <tr key={keyOf(row)}>
              {Object.entries(columns).map(([title, cell]) => (
                <td key={title} data-title={title}>
                  {cell(row) || null}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {found.length > limit && (
        <button type="button" class="more" onClick={() => setLimit(limit * 4)}>
          Show more of the {number(found.length)} {of}
        </button>
      )}
    </>
  );
}
