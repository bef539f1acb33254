import { syncFolder } from "../../../../io/files.ts";
import { fault, OrchError } from "../../../../lib/errors.ts";
import {
  dataIn,
  finishGeneration,
  generationFolder,
  makeFolder,
  snapshotNote,
  unfinishedFolder,
} from "../../../../runtime/data/store.ts";
import { removeTree, statOrNull, treeBytes } from "../../../../runtime/data/tools.ts";
import type { Plan } from "./answers.ts";
import { type Arrival, changedBytes, readChanges } from "./arrival.ts";
import { basisAt, hasHardLinks, newestGeneration } from "./basis.ts";
import type { Reader } from "./reader.ts";

/** Plans a generation beside the last one. They share the unchanged files, which nothing writes. */
export async function planGeneration(reader: Reader, generation: string): Promise<Arrival> {
  const { place, signal } = reader;
  const finished = dataIn(generationFolder(place, generation));
  if ((await statOrNull(finished)) !== null) {
    const bytes = await treeBytes(finished, signal);
    // The node may have died before the generation's name was on the disk.
    return { bytes, readBytes: 0, newBytes: 0, run: () => syncFolder(generationFolder(place, "")) };
  }
  const [folder, last] = [unfinishedFolder(place, generation), await newestGeneration(place)];
  // What an earlier try has left may share files with a generation.
  await removeTree(folder, signal);
  const offered = await reader.plan(last);
  if (offered.mark !== generation) {
    const message = `The source no longer has this capture of ${place.name}`;
    throw new OrchError(fault("conflict", message, "Try again."));
  }
  const basis =
    last === null ? null : await basisAt(dataIn(generationFolder(place, last)), offered.kind);
  const isSnapshot = last !== null && (await statOrNull(snapshotNote(place, last))) !== null;
  const mayShare = basis !== null && !isSnapshot;
  const plan = mayShare ? offered : { ...offered, changes: null };
  const compares = mayShare && plan.changes === null && !(await hasHardLinks(basis, signal));
  const readBytes = changedBytes(plan);
  const run = async (): Promise<void> => {
    await makeFolder(place, folder);
    await fill(reader, plan, dataIn(folder), basis, compares);
    await finishGeneration(place, generation, signal);
  };
  const sharedBytes = compares ? await treeBytes(basis, signal) : 0;
  return {
    bytes: plan.bytes,
    readBytes,
    newBytes: Math.min(plan.bytes, readBytes) - sharedBytes,
    run,
  };
}

async function fill(
  reader: Reader,
  plan: Plan,
  path: string,
  basis: string | null,
  compares: boolean,
): Promise<void> {
  const { kind, bytes, changes } = plan;
  const [copied, linked] =
    basis === null ? [[], []] : [[`--copy-dest=${basis}`], [`--link-dest=${basis}`]];
  if (changes === null) {
    await reader.read(
      { pass: compares ? "compare" : "all", kind, path },
      compares ? linked : copied,
      bytes,
    );
    return;
  }
  await readChanges(reader, plan, path, { changed: copied, large: copied });
  // Otherwise rsync would replace a changed file with an old one of the same size and mtime.
  await reader.read({ pass: "tree", kind, path }, [...linked, "--ignore-existing"], 0);
  // This joins the names of one file that have come in different passes.
  await reader.read({ pass: "tree", kind, path }, [], 0);
}
