import { existsSync } from "node:fs";
import { mkdir, readdir, writeFile } from "node:fs/promises";
import { readFileText } from "../../io/files.ts";
import { runProgram } from "../../io/programs.ts";
import { pollUntil, within } from "../../io/waits.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { MIRROR_RUN_FOLDER, mirrorRoot, mirrorVolume } from "../../state/data/mirror-sets.ts";
import { engineOf } from "../data/engine.ts";
import type { DataHost } from "../data/work.ts";
import { foldersOf } from "./folders.ts";
import { closeMount } from "./mount.ts";
import { fence } from "./server.ts";
import { flush } from "../data/tools.ts";

/* What mirror sets need from the machine and its engine, and what they leave there. */

/** A container that uses a dead mount has been told to stop, and is killed after its grace. */
const USERS_MS = 120_000;
const FLUSH_MS = 10_000;

function refusal(reason: string, hint: string): OrchError {
  return new OrchError(fault("invalid", `The node cannot mirror data, because ${reason}`, hint));
}

function lackingInKernel(): string | undefined {
  if (!/\txfs$/mu.test(readFileText("/proc/filesystems") ?? "")) return "XFS";
  return ["/dev/fuse", "/dev/loop-control"].find((path) => !existsSync(path));
}

/** Throws OrchError unless this machine can mount an image. */
export async function requireKernel(): Promise<void> {
  if (process.platform !== "linux" || process.getuid?.() !== 0)
    throw refusal("it does not run as root on Linux", "Run the node as root.");
  if (lackingInKernel() === undefined) return;
  await runProgram("modprobe", ["--all", "xfs", "fuse", "loop"]);
  const lack = lackingInKernel();
  if (lack === undefined) return;
  throw refusal(
    `its machine lacks ${lack}`,
    "Use a whole or virtual machine, and not a container.",
  );
}

/** Two nodes on one machine would write to the same image. Throws OrchError for the second. */
export async function claimSet({ folder }: DataHost, set: string): Promise<void> {
  const { run } = foldersOf(set);
  const holder = readFileText(`${run}/node`);
  if (holder === folder) return;
  if (holder !== null) {
    const message = "Another node on this machine has the image of the mirrored data";
    throw new OrchError(fault("conflict", message, "A mirror needs a machine of its own."));
  }
  await mkdir(run, { recursive: true, mode: 0o700 });
  await writeFile(`${run}/node`, folder, { flag: "wx" });
}

/**
 * The engine binds a volume once for all its containers. So a new container would get the dead
 * mount as long as an old one has it.
 */
export async function awaitEndOfUsers(
  host: DataHost,
  set: string,
  signal: AbortSignal,
): Promise<void> {
  const isFree = async (): Promise<boolean> => {
    signal.throwIfAborted();
    // Without an engine, no container starts either.
    const running = await engineOf(host)
      .then(
        (it) => it.containers(),
        () => [],
      )
      .catch(() => []);
    const prefix = mirrorVolume(set, "");
    return !running.some(({ mounts }) =>
      mounts.some(
        ({ volume, source }) => volume?.startsWith(prefix) || source.startsWith(mirrorRoot(set)),
      ),
    );
  };
  if (await pollUntil(isFree, USERS_MS, 100)) return;
  const message = "A container still uses the last mount of the mirrored data";
  throw new OrchError(fault("conflict", message, "Stop it on that node."));
}

/**
 * Ends the mounts for which this node has no order. Their images stay. Unless that `isLasting`, its
 * servers go on, because an owner that shuts down at the same time still needs them for its flush.
 */
export async function endOtherSets(
  host: DataHost,
  isOrdered: (set: string) => boolean,
  isLasting: boolean,
): Promise<void> {
  for (const set of await readdir(MIRROR_RUN_FOLDER).catch(() => [])) {
    const folders = foldersOf(set);
    if (isOrdered(set) || readFileText(`${folders.run}/node`) !== host.folder) continue;
    // The flush never ends if the mirror has gone, and closing the mount then makes it fail.
    const flushing = flush(`${mirrorRoot(set)}/`, new AbortController().signal);
    await within(Promise.allSettled([flushing]), FLUSH_MS);
    await closeMount(folders, new AbortController().signal);
    if (!isLasting) continue;
    await fence(folders);
    // These only lead into the set, so one that a container still has may stay.
    await engineOf(host)
      .then((engine) => engine.removeVolumes(mirrorVolume(set, "")))
      .catch(() => undefined);
  }
}
