import { present } from "../../lib/assert.ts";
import { snapshotHeadSchema } from "../schemas/cluster.ts";
import { type FrozenState, Tables } from "./tables.ts";
import { accept, check } from "../collections/snapshot-error.ts";
import { ServiceNumbers, SharedParts } from "../collections/shared-parts.ts";

/**
 * A log entry that says what the next state is, in the rows of a snapshot. A migration writes it in
 * the place of an entry that today's rules cannot apply. Nothing else can propose one. See
 * decision 0060.
 */
export interface Patch {
  readonly orchPatch: 1;
  /** The `lastIndex` of the state to which the patch applies. */
  readonly after: number;
  /** The cluster's record and the hash. */
  readonly head: object;
  /** The services that the new rows refer to. */
  readonly services: readonly unknown[];
  /** A section that is not listed becomes empty. */
  readonly sections: readonly { readonly name: string; readonly pieces: readonly Piece[] }[];
}

/** A new row, or the section's old rows from `from` up to but not including `to`. */
type Piece = { readonly row: unknown } | { readonly from: number; readonly to: number };

export function isPatch(entry: unknown): entry is Patch {
  return typeof entry === "object" && entry !== null && "orchPatch" in entry;
}

/** Returns the tables of the state after a patch. Throws SnapshotError if it does not fit. */
export function patched(before: FrozenState, patch: Patch): Tables {
  check(patch.after === before.cluster.lastIndex, "the patch is for another state");
  const tables = new Tables();
  accept(snapshotHeadSchema, patch.head);
  const { hash, ...cluster } = patch.head;
  tables.restoreCluster(cluster, hash);
  const added = new SharedParts();
  for (const service of patch.services) added.addService(service);
  const numbers = new ServiceNumbers();
  const kept = new SharedParts();
  for (const { name, texts } of before.sections) {
    const old = [...texts(numbers)];
    for (const service of numbers.takeUnwritten()) kept.addService(JSON.parse(service));
    const section = present(tables.section(name), "all states have the same sections");
    for (const piece of patch.sections.find((each) => each.name === name)?.pieces ?? []) {
      if ("row" in piece) section.restore(piece.row, added);
      else
        for (const row of old.slice(piece.from, piece.to)) section.restore(JSON.parse(row), kept);
    }
  }
  return tables;
}
