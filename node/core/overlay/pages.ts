import type { OverlayUpdate } from "../../../state/overlay/rows.ts";

interface Rows<Key, Row> {
  readonly upsert: readonly Row[];
  readonly remove: readonly Key[];
}

/** Joins the pages of a large section, so that the kernel never gets only a part of a change. */
export class Pages {
  #pages: OverlayUpdate[] = [];

  /** Returns the whole section if this is its last page, and otherwise null. */
  add(page: OverlayUpdate): Pick<OverlayUpdate, "full" | "change"> | null {
    if (page.full) this.#pages = [];
    this.#pages.push(page);
    if (page.hasMore) return null;
    const pages = this.#pages.splice(0);
    const peers = pages.map(({ change }) => change.peers);
    const services = pages.map(({ change }) => change.services);
    const endpoints = pages.map(({ change }) => change.endpoints);
    return {
      full: pages.some(({ full }) => full),
      change: {
        range: page.change.range,
        peers: join(peers, ({ node }) => node),
        services: join(services, ({ key }) => key),
        endpoints: join(endpoints, ({ task }) => task),
      },
    };
  }
}

function join<Key, Row>(
  pages: readonly Rows<Key, Row>[],
  keyOf: (row: Row) => Key,
): Rows<Key, Row> {
  const rows = new Map<Key, Row>();
  for (const { upsert, remove } of pages) {
    for (const key of remove) rows.delete(key);
    for (const row of upsert) rows.set(keyOf(row), row);
  }
  const removed = pages.flatMap(({ remove }) => remove);
  return { upsert: [...rows.values()], remove: removed.filter((key) => !rows.has(key)) };
}
