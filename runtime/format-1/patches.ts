import { createHash } from "node:crypto";
import type { Patch } from "../../state/tables/patch.ts";
import { serviceRow } from "./allowed.ts";
import { clusterRecord, type Row, sectionsOf, sorted } from "./rows.ts";
import type { Service } from "./shapes.ts";
import type { OldState } from "./state.ts";

/** Describes the states of a log of format 1, each as a patch to the one before it. */
export class Patches {
  /** For each section, the position of each row in the last state, by the row's digest. */
  readonly #positions = new Map<string, ReadonlyMap<string, number>>();
  readonly #digests = new WeakMap<Service, string>();
  #lastIndex = 0;

  /** The first patch applies to an empty state. */
  next(state: OldState): Patch {
    const cluster = clusterRecord(state);
    // This hash depends only on the content. So it is the same on a node that has reached the
    // state by patches, and on one that has converted it at once.
    const hash = createHash("sha256").update(JSON.stringify(sorted(cluster)));
    const services: object[] = [];
    const numbers = new Map<string, number>();
    const numberOf = (service: Service): number => {
      const digest = this.#digestOf(service);
      const number = numbers.get(digest) ?? services.push(serviceRow(service)) - 1;
      numbers.set(digest, number);
      return number;
    };
    const sections = Object.entries(sectionsOf(state)).map(([name, rows]) => {
      const digests = rows.map((row) => digestOf(row((service) => this.#digestOf(service))));
      hash.update(`${name} ${digests.join()}`);
      const pieces = piecesOf(rows, digests, this.#positions.get(name), numberOf);
      this.#positions.set(name, new Map(digests.map((digest, at) => [digest, at])));
      return { name, pieces };
    });
    const after = this.#lastIndex;
    this.#lastIndex = state.cluster.lastIndex;
    const head = { ...cluster, hash: hash.digest("hex").slice(0, 16) };
    return { orchPatch: 1, after, head, services, sections };
  }

  #digestOf(service: Service): string {
    const digest = this.#digests.get(service) ?? digestOf(service);
    this.#digests.set(service, digest);
    return digest;
  }
}

function digestOf(row: unknown): string {
  const text = JSON.stringify(sorted(row));
  return createHash("sha256").update(text).digest("base64");
}

function piecesOf(
  rows: readonly Row[],
  digests: readonly string[],
  before: ReadonlyMap<string, number> | undefined,
  numberOf: (service: Service) => number,
): Patch["sections"][number]["pieces"] {
  const pieces: ({ from: number; to: number } | { row: unknown })[] = [];
  for (const [i, row] of rows.entries()) {
    const at = before?.get(digests[i] ?? "");
    const last = pieces.at(-1);
    if (at === undefined) pieces.push({ row: sorted(row(numberOf)) });
    else if (last !== undefined && "to" in last && last.to === at) last.to += 1;
    else pieces.push({ from: at, to: at + 1 });
  }
  return pieces;
}
