import { stat } from "node:fs/promises";
import { z } from "zod";
import { isMissing, isNetworkPath } from "../../../runtime/data/paths.ts";
import { MAX_FOUND_PATHS } from "../../../state/schemas/jobs/job.ts";
import { pathSchema } from "../../../state/schemas/services/mount.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { NamedNode } from "../../network/peers/request.ts";
import { isEmptyFolder } from "../../../runtime/data/sights.ts";

/** How long a submission waits for all nodes together. */
const SURVEY_MS = 5_000;

/** What a node sees at a path of its machine. */
const lookSchema = z.object({
  kind: z.enum(["content", "empty", "missing", "unknown"]),
  /** Is equal on nodes that see the very same file or folder. */
  identity: z.string(),
  isOnNetwork: z.boolean(),
});
export type PathLook = Readonly<z.infer<typeof lookSchema>>;

export const PATHS = {
  schema: z.object({ kind: z.literal("paths"), paths: z.array(pathSchema).max(MAX_FOUND_PATHS) }),
  answer: z.array(lookSchema),
} as const;

/** Returns a look for each path, by the id of each node that answers in time. Never throws. */
export type LookAtPaths = (
  nodes: readonly NamedNode[],
  paths: readonly string[],
  leftMs: number,
) => Promise<ReadonlyMap<string, readonly PathLook[]>>;

export function pathLooks(peers: Peers): LookAtPaths {
  const looks = new PathLooks();
  const ask = peers.question(PATHS, ({ paths }) => looks.at(paths));
  return (nodes, paths, leftMs) =>
    ask.all(
      nodes,
      { kind: "paths", paths: [...paths] },
      Math.min(SURVEY_MS, Math.ceil(leftMs / 4)),
    );
}

const MAX_WAITING = 32;
const UNKNOWN: PathLook = { kind: "unknown", identity: "", isOnNetwork: false };

/**
 * Looks at paths of this machine, one at a time. A dead network file system blocks the thread that
 * asks it, and the log needs the other threads of the pool.
 */
export class PathLooks {
  #last: Promise<unknown> = Promise.resolve();
  #waiting = 0;

  /** Returns a look for each path. Never throws, but may never return. */
  async at(paths: readonly string[]): Promise<readonly PathLook[]> {
    if (this.#waiting >= MAX_WAITING) return paths.map(() => UNKNOWN);
    this.#waiting += 1;
    const looks: PathLook[] = [];
    this.#last = this.#last.then(async () => {
      for (const path of paths) looks.push(await lookAt(path));
      this.#waiting -= 1;
      return null;
    });
    await this.#last;
    return looks;
  }
}

async function lookAt(path: string): Promise<PathLook> {
  const isOnNetwork = await isNetworkPath(path);
  try {
    const stats = await stat(path, { bigint: true });
    const isEmpty = stats.isDirectory()
      ? await isEmptyFolder(path)
      : stats.isFile() && stats.size === 0n;
    // A client of a network file system may have an old time in its cache.
    const identity = isOnNetwork ? "network" : `${stats.ino} ${stats.birthtimeNs || stats.ctimeNs}`;
    return { kind: isEmpty ? "empty" : "content", identity, isOnNetwork };
  } catch (error) {
    return isMissing(error) ? { kind: "missing", identity: "", isOnNetwork } : UNKNOWN;
  }
}
