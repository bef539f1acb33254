import { posix } from "node:path";
import { isSpared, type Seed } from "../../../../state/tasks/seeds.ts";

/* Compares the files that were sent before, those sent now and the node's. See decision 0149. */

export const FOLDER = "folder";
/** A write has begun, so orch itself may have left any content there. */
export const UNFINISHED = "unfinished";

export interface Entry {
  /** `FOLDER`, `UNFINISHED`, or a text that is equal for equal files and for equal links. */
  readonly content: string;
  readonly isExecutable?: boolean | undefined;
  /** The `sender` of the seed that has brought it. */
  readonly sender?: string | undefined;
}

/** By the path inside the mounted one, whose own name is empty. */
export type Files = ReadonlyMap<string, Entry>;

export interface Step {
  readonly name: string;
  /** `changed`: the node's file is not the one that was sent. `foreign`: see `mayDelete`. */
  readonly conflict: "changed" | "foreign" | null;
}

export function isWithin(name: string, folder: string): boolean {
  return folder === "" || `${name}/`.startsWith(`${folder}/`);
}

interface Live {
  /** Returns the node's content, or null if it has none or it lies behind a link. */
  readonly read: (name: string) => Promise<string | null>;
  /** Returns the names in a folder, or none if it is no folder. */
  readonly list: (name: string) => Promise<readonly string[]>;
}

/**
 * Returns what must change on the node, each folder before its content. Only names in `scopes`
 * count.
 */
export async function stepsOf(
  { base, wanted, seed }: { base: Files; wanted: Files; seed: Seed },
  scopes: readonly string[],
  { read, list }: Live,
): Promise<readonly Step[]> {
  const [{ sender }, spared] = [seed, new Set(seed.spared?.split("\n"))];
  const steps = new Map<string, Step["conflict"]>();
  const folders = new Set<string>();
  const hasOwnFiles = async (folder: string): Promise<boolean> => {
    for (const name of await list(folder))
      if (!base.has(name) || (await hasOwnFiles(name))) return true;
    return false;
  };
  for (const name of new Set([...base.keys(), ...wanted.keys()])) {
    const [from, to] = [base.get(name), wanted.get(name)];
    const isSame = from?.content === to?.content;
    if (isSame && from?.isExecutable === to?.isExecutable) continue;
    if (!scopes.some((scope) => isWithin(name, scope))) continue;
    if (to === undefined && isSpared(name, spared)) continue;
    const live = (await read(name)) ?? undefined;
    if (live === to?.content && !isSame) continue;
    // A folder goes only if it is empty, so nothing of a task is lost with it.
    if (to === undefined && from?.content === FOLDER && live !== FOLDER) continue;
    const isForeign = to === undefined && live !== FOLDER && !mayDelete(from?.sender, sender);
    const isFilled = to !== undefined && live === FOLDER && (await hasOwnFiles(name));
    const isAsSent = live === from?.content && !isFilled;
    steps.set(name, isAsSent ? (isForeign ? "foreign" : null) : "changed");
    if (to === undefined) continue;
    for (let above = name; above !== ""; folders.add(above))
      above = posix.dirname(above).replace(/^\.$/, "");
  }
  for (const name of folders.difference(steps)) {
    const live = await read(name);
    if (live !== FOLDER) steps.set(name, live === null ? null : "changed");
  }
  return [...steps]
    .map(([name, conflict]) => ({ name, conflict }))
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/** A checkout lacks the untracked files of another one, without anybody having deleted them. */
function mayDelete(from: string | undefined, by: string | undefined): boolean {
  return from !== undefined && (from.startsWith("git:") || from === by?.replace("git:", ""));
}

/** Returns the version that the node's files resemble most. Of equal ones, the first wins. */
export async function closestOf(
  versions: readonly Files[],
  read: (name: string) => Promise<string | null>,
): Promise<Files | undefined> {
  const scores = versions.map(() => 0);
  for (const name of new Set(versions.flatMap((files) => [...files.keys()]))) {
    const contents = versions.map((files) => files.get(name)?.content ?? null);
    if (new Set(contents).size === 1) continue;
    const live = await read(name);
    for (const [i, content] of contents.entries())
      if (content === live) scores[i] = (scores[i] ?? 0) + 1;
  }
  return versions[scores.indexOf(Math.max(...scores))];
}
