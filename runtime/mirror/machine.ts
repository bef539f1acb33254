import { existsSync } from "node:fs";
import { mkdir, readdir, rm, writeFile } from "node:fs/promises";
import { readFileText } from "../../io/files.ts";
import { runProgram } from "../../io/programs.ts";
import { pollUntil } from "../../io/waits.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { MIRROR_RUN_FOLDER, mirrorRoot, mirrorVolume } from "../../state/data/mirror-sets.ts";
import { engineOf } from "../data/engine.ts";
import type { DataHost } from "../data/work.ts";
import { foldersOf } from "./folders.ts";
import { closeMount } from "./mount.ts";
import { fence } from "./server.ts";

/* What mirror sets need from the machine and its engine, and what they leave there. */

/** A container that uses a dead mount has been told to stop, and is killed after its grace. */
const USERS_MS = 120_000;

/** Throws OrchError unless this machine can mount an image. */
export async function requireKernel(): Promise<void> {
  const refuse = (reason: string, hint: string): never => {
    const message = `The node cannot mirror data, because ${reason}`;
    throw new OrchError(fault("invalid", message, hint));
  };
  if (process.platform !== "linux" || process.getuid?.() !== 0)
    refuse("it does not run as root on Linux", "Run the node as root.");
  const lacks = (): string | undefined => {
    if (!/\txfs$/mu.test(readFileText("/proc/filesystems") ?? "")) return "XFS";
    return ["/dev/fuse", "/dev/loop-control"].find((path) => !existsSync(path));
  };
  if (lacks() !== undefined) await runProgram("modprobe", ["--all", "xfs", "fuse", "loop"]);
  const lack = lacks();
  if (lack !== undefined)
    refuse(`its machine lacks ${lack}`, "Use a whole or virtual machine, and not a container.");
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

/** Removes the engine's volumes that lead into a set whose image is deleted, and its note. */
export async function tidySet(host: DataHost, set: string): Promise<void> {
  // A volume that stays holds no data.
  await engineOf(host)
    .then((engine) => engine.removeVolumes(mirrorVolume(set, "")))
    .catch(() => undefined);
  await rm(foldersOf(set).disk, { recursive: true, force: true });
}

/** Ends the mounts and servers for which this node has no order. Their images stay. */
export async function endOtherSets(
  host: DataHost,
  isOrdered: (set: string) => boolean,
): Promise<void> {
  for (const set of await readdir(MIRROR_RUN_FOLDER).catch(() => [])) {
    const folders = foldersOf(set);
    if (isOrdered(set) || readFileText(`${folders.run}/node`) !== host.folder) continue;
    await fence(folders);
    await closeMount(folders, new AbortController().signal);
  }
}
