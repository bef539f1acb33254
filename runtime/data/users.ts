import { readdir, readFile, readlink } from "node:fs/promises";
import { basename } from "node:path";
import { readFileText } from "../../io/files.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import type { MountingContainer } from "../docker/data/data-engine.ts";
import { readShim } from "../process/shim.ts";
import { engineOf } from "./engine.ts";
import { isSystemPath, isWithin, mountPoints, withoutLinks } from "./paths.ts";
import type { Place } from "./places.ts";
import { statOrNull } from "./tools.ts";
import type { DataHost } from "./work.ts";

/* This file finds the containers and processes that use live data. */

type Access = "write" | "any";

/**
 * Throws OrchError `conflict` while a container or a task has this access to one of the places. The
 * containers of the services in `stopping` do not count.
 */
export async function requireUnused(
  host: DataHost,
  places: readonly Place[],
  access: Access,
  stopping: readonly string[] = [],
): Promise<void> {
  const users = await containersUsing(host, places, access);
  const container = users.find(({ service }) => !stopping.includes(service));
  if (container === undefined) return requireNoProcess(host, places, access);
  const message = `The container ${container.name} still uses ${namesOf(places)}`;
  throw new OrchError(fault("conflict", message, "Stop it on that node."));
}

export function namesOf(places: readonly Place[]): string {
  return someInWords(places.map(({ name }) => name));
}

/** Returns the running and paused containers that have this access to one of the places. */
export async function containersUsing(
  host: DataHost,
  places: readonly Place[],
  access: Access,
): Promise<readonly MountingContainer[]> {
  if (host.docker() === null) return [];
  const engine = await engineOf(host);
  const points = new Set(await mountPoints());
  const users = new Set<MountingContainer>();
  for (const container of await engine.containers()) {
    for (const { volume, source, isWritable } of container.mounts) {
      if (access === "write" && !isWritable) continue;
      // A volume that binds a folder is a mount point while it is in use.
      const mayBind = volume !== null && (source === "" || points.has(source));
      const device = mayBind ? (await engine.volume(volume))?.driver.options["device"] : undefined;
      const given = device ?? source;
      const path = given.startsWith("/") ? await withoutLinks(given) : null;
      const uses = (place: Place): boolean =>
        (place.name === volume && place.part.mirrorSet === undefined) ||
        (path !== null && reaches(path, isWritable, place));
      if (places.some(uses)) users.add(container);
    }
  }
  return [...users];
}

/** A monitor that mounts the whole machine is no user, or no data could ever move. */
function reaches(path: string, isWritable: boolean, { live }: Place): boolean {
  return isWithin(path, live) || (isWritable && isWithin(live, path) && !isSystemPath(path));
}

/** Tasks without an image have no mounts, so only their open files show what they use. */
export async function requireNoProcess(
  host: DataHost,
  places: readonly Place[],
  access: Access,
): Promise<void> {
  for (const [pid, task] of await taskProcesses(host)) {
    const files = (await readdir(`/proc/${pid}/fd`).catch(() => [])).map((fd) => `fd/${fd}`);
    for (const file of access === "any" ? ["cwd", ...files] : files) {
      const link = `/proc/${pid}/${file}`;
      const path = await readlink(link).catch(() => "");
      const place = places.find(({ live }) => isWithin(path, live));
      if (place === undefined) continue;
      // The mode of the link says how the file was opened.
      if (access === "write" && (((await statOrNull(link))?.mode ?? 0) & 0o200) === 0) continue;
      const message = `Task ${task} uses ${place.name}, and runs without a container`;
      throw new OrchError(fault("conflict", message, "Stop it, or give its service an image."));
    }
  }
}

/** Returns the pid and the task of each process in the sessions of this node's shims. */
async function taskProcesses({
  folder,
}: DataHost): Promise<readonly (readonly [string, string])[]> {
  const sessions = new Map<string, string>();
  const tasks = new Map<string, string>();
  for (const pid of (await readdir("/proc")).filter((name) => /^\d+$/u.test(name))) {
    const stat = readFileText(`/proc/${pid}/stat`) ?? "";
    const session = stat.slice(stat.lastIndexOf(")") + 2).split(" ")[3] ?? "";
    sessions.set(pid, session);
    if (session !== pid) continue;
    const cmdline = await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "");
    const shim = readShim(cmdline.split("\0"));
    if (shim !== null && isWithin(shim.folder, folder)) tasks.set(pid, basename(shim.folder));
  }
  return [...sessions].flatMap(([pid, session]) => {
    const task = tasks.get(session);
    return task === undefined ? [] : [[pid, task] as const];
  });
}
