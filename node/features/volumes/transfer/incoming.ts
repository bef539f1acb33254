import { dataIn, generationFolder, openIncoming } from "../../../../runtime/data/store.ts";
import { flush, removeTree, treeBytes } from "../../../../runtime/data/tools.ts";
import type { Plan } from "./answers.ts";
import { type Arrival, changedBytes, readChanges } from "./arrival.ts";
import { basisAt, hasHardLinks, newestGeneration } from "./basis.ts";
import type { Reader } from "./reader.ts";

/** What a node knows about the incoming data of a part, after a round over live data. */
export interface Precopy {
  /** The data has every write from before this mark. */
  readonly mark: string;
  readonly bytes: number;
  readonly hasHardLinks: boolean;
}

/** Plans a round over live data. `keep` takes what the next round must know. */
export async function planPrecopy(
  reader: Reader,
  before: Precopy | undefined,
  keep: (precopy: Precopy, hasRead: boolean) => void,
): Promise<Arrival> {
  const { plan, path, known, sizes } = await prepare(reader, before);
  const run = async (): Promise<void> => {
    let { mark } = plan;
    // The last round settles names and attributes anyway, and a walk takes long with many files.
    if (known !== undefined && plan.changes?.changed.files === 0 && plan.changes.large.files === 0)
      return keep({ ...known, mark }, false);
    if (known === undefined) {
      // If the first pass leaves a file out, no older one may stand in for it.
      await removeTree(path, reader.signal);
      await readAll(reader, plan, path);
    } else if (!(await update(reader, plan, path, known))) mark = known.mark;
    // What is on the disk now need not get there while the service is down.
    await flush(path, reader.signal);
    keep({ mark, bytes: plan.bytes, hasHardLinks: await hasHardLinks(path, reader.signal) }, true);
  };
  return { ...sizes, run };
}

/** Plans the round over stopped data, which misses nothing. */
export async function planFinal(reader: Reader, before: Precopy | undefined): Promise<Arrival> {
  const { plan, path, known, sizes, isThere } = await prepare(reader, before);
  const run = async (): Promise<void> => {
    if (known !== undefined && plan.changes !== null) await update(reader, plan, path, known);
    else if (isThere && !(await hasHardLinks(path, reader.signal)))
      await reader.read({ pass: "compare", kind: plan.kind, path }, [], plan.bytes);
    else await readAll(reader, plan, path);
  };
  return { ...sizes, run };
}

interface Round {
  readonly plan: Plan;
  readonly path: string;
  readonly isThere: boolean;
  readonly known: Precopy | undefined;
  readonly sizes: Omit<Arrival, "run">;
}

async function prepare(reader: Reader, before: Precopy | undefined): Promise<Round> {
  const path = await openIncoming(reader.place);
  const offered = await reader.plan(before?.mark ?? null);
  const isThere = (await basisAt(path, offered.kind)) !== null;
  if (!isThere) await removeTree(path, reader.signal);
  const [plan, known] = isThere ? [offered, before] : [{ ...offered, changes: null }, undefined];
  const newBytes = plan.bytes - (known?.bytes ?? (await treeBytes(path, reader.signal)));
  return {
    plan,
    path,
    isThere,
    known,
    sizes: { bytes: plan.bytes, readBytes: changedBytes(plan), newBytes },
  };
}

async function readAll(reader: Reader, { kind, bytes }: Plan, path: string): Promise<void> {
  const { place } = reader;
  const last = await newestGeneration(place);
  const bases = [
    last === null ? null : await basisAt(dataIn(generationFolder(place, last)), kind),
    // rsync would look for a single file under the name `data`.
    kind === "folder" ? await basisAt(place.live, kind) : null,
  ];
  const flags = bases.flatMap((basis) => (basis === null ? [] : `--copy-dest=${basis}`));
  await reader.read({ pass: "all", kind, path }, flags, bytes);
}

/** Returns whether all changed files are known to have arrived. */
async function update(reader: Reader, plan: Plan, path: string, known: Precopy): Promise<boolean> {
  // With --fuzzy, a renamed file need not travel. Postgres renames its old logs when it stops.
  const large = ["--fuzzy", ...(known.hasHardLinks ? [] : ["--inplace"])];
  const isComplete = await readChanges(reader, plan, path, { changed: [], large });
  await reader.read(
    { pass: "tree", kind: plan.kind, path },
    [],
    plan.changes === null ? plan.bytes : 0,
  );
  return isComplete;
}
