import { createHash } from "node:crypto";
import { dirname, join, relative, resolve } from "node:path";
import { fault, faultOf, OrchError } from "../../lib/errors.ts";
import type { Part } from "../../state/data/records.ts";
import type { VolumeDriver } from "../docker/data/data-engine.ts";
import { anonymousVolumeName } from "../docker/mounts.ts";
import { engineOf } from "./engine.ts";
import { HOMES, isWithin, mountOf, mountPoints, withoutLinks } from "./paths.ts";
import { statOrNull } from "./tools.ts";
import type { DataHost } from "./work.ts";
import { mirrorPath, mirrorRoot } from "../../state/data/mirror-sets.ts";
import { pollUntil } from "../../io/waits.ts";

/** Where a part is on this node, or would be. See docs/internals/data-on-disk.md. */
export interface Place {
  readonly part: Part;
  /** The name of the volume, or the path. */
  readonly name: string;
  /** The folder or file that containers mount. */
  readonly live: string;
  /** `live`, or a folder above it. Containers may have made the links below it. */
  readonly anchor: string;
  /** The part's private folder. store.ts says what it contains. */
  readonly store: string;
  /** Set if the order uses the second capture. */
  readonly isSpare?: true | undefined;
}

type Named = Pick<Place, "name" | "part">;

/** The engine starts programs to describe itself, so it is asked once for all parts of an order. */
export interface Asked {
  folder?: Promise<string | null>;
}

export type DataKind = "folder" | "file";

export const STORES = ".orch-store";
const EXPOSE_MS = 2_000;

/**
 * Finds the place of a part, and creates nothing. Throws OrchError `invalid` if this node cannot
 * handle such data, or `engine-unavailable`.
 */
export async function placeOf(host: DataHost, part: Part, asked: Asked = {}): Promise<Place> {
  const name = nameOf(part);
  if (process.platform !== "linux" || process.getuid?.() !== 0)
    throw refusal(
      { name, part },
      "the node does not run as root on Linux",
      "Run the node as root.",
    );
  if (part.mirrorSet !== undefined) return placeInSet(part, part.mirrorSet);
  if (part.kind === "path") return pathPlace(part, part.path);
  const engine = await engineOf(host);
  const [folder, found] = await Promise.all([
    (asked.folder ??= engine.folder()).catch((error: unknown) => {
      delete asked.folder;
      throw error;
    }),
    engine.volume(name),
  ]);
  if (folder === null || (await statOrNull(folder)) === null) {
    const hint = "Run the node directly on the machine of its engine.";
    throw refusal({ name, part }, "the node cannot reach the folder of its engine", hint);
  }
  // As in the engine, the settings of an existing volume win over those of the job.
  const device = deviceOf(
    { name, part },
    found?.driver ?? (part.kind === "volume" ? part.driver : null),
  );
  if (device !== null) return pathPlace(part, device);
  const volumes = await withoutLinks(join(folder, "volumes"));
  const live = await withoutLinks(found?.folder ?? join(volumes, name, "_data"));
  // The engine would take any folder in `volumes` for a volume, and might prune it.
  return { part, name, live, anchor: live, store: storeIn(dirname(volumes), part) };
}

export async function placesOf(host: DataHost, parts: readonly Part[]): Promise<readonly Place[]> {
  const [places, asked]: [Place[], Asked] = [[], {}];
  for (const part of parts) places.push(await placeOf(host, part, asked));
  return places;
}

/** Leaves out the parts that this node cannot handle, and so has never stored. */
export async function possiblePlaces(
  host: DataHost,
  parts: readonly Part[],
): Promise<readonly Place[]> {
  const [places, asked]: [Place[], Asked] = [[], {}];
  for (const part of parts) {
    try {
      places.push(await placeOf(host, part, asked));
    } catch (error) {
      if (faultOf(error).code !== "invalid") throw error;
    }
  }
  return places;
}

function nameOf(part: Part): string {
  if (part.kind === "path") return part.path;
  const name =
    part.kind === "volume"
      ? part.name
      : anonymousVolumeName({ slot: part.slot, volumesSinceMs: part.sinceMs }, part.target);
  if (/^\w[\w.-]*$/u.test(name)) return name;
  throw refusal(
    { name, part },
    "that is not the name of one volume",
    "Give the volume a fixed name.",
  );
}

/** Returns the folder that the volume binds, or null for a plain volume. */
function deviceOf(named: Named, driver: VolumeDriver | null): string | null {
  if (driver === null) return null;
  const hint = "Use a local volume, or the tools of that storage.";
  if (driver.name !== "" && driver.name !== "local")
    throw refusal(named, `it has the driver ${driver.name}`, hint);
  const { device, o = "", size } = driver.options;
  // XFS refuses a rename into a folder with a quota.
  if (size !== undefined) throw refusal(named, "it has a quota", "Use a volume without `size`.");
  if (device === undefined) return null;
  if (device.startsWith("/") && /(?:^|,)r?bind(?:,|$)/u.test(o)) return device;
  throw refusal(named, `the engine mounts it from ${device}`, hint);
}

/** Stores are in the set's file system too, so a snapshot is a reflink, and is mirrored. */
async function placeInSet(part: Part, set: string): Promise<Place> {
  const [name, findTop] = [nameOf(part), (): Promise<string> => withoutLinks(mirrorRoot(set))];
  const isExposed = async (): Promise<boolean> => (await mountPoints()).includes(await findTop());
  // An order may arrive together with the one that makes the owner expose its mount.
  if (!(await pollUntil(isExposed, EXPOSE_MS, EXPOSE_MS / 100))) {
    const message = `The mirrored data of ${name} is not mounted on this node`;
    throw new OrchError(fault("conflict", message, "`orch status` says what it waits for."));
  }
  const [top, path] = [await findTop(), part.kind === "path" ? resolve(name) : name];
  const live = join(top, relative(mirrorRoot(set), mirrorPath(set, path)));
  return { part, name, live, anchor: top, store: storeIn(top, part) };
}

async function pathPlace(part: Part, given: string): Promise<Place> {
  const [name, path, points] = [nameOf(part), resolve(given), await mountPoints()];
  const job = isWithin(path, HOMES) ? relative(HOMES, path).split("/")[0] : undefined;
  const trusted = job === undefined ? path : join(HOMES, job);
  const top = await withoutLinks(trusted);
  const live = join(top, relative(trusted, path));
  const [mount, homes] = [mountOf(live, points), await withoutLinks(HOMES)];
  const isMountInData = isWithin(mount, top);
  const store = storeIn(isMountInData || mount === mountOf(homes, points) ? homes : mount, part);
  if (isWithin(store, live) || live.split("/").includes(STORES))
    throw refusal(
      { name, part },
      "orch keeps its copies there",
      "Mount a folder with only the job's data.",
    );
  return { part, name, live, anchor: isMountInData ? mount : top, store };
}

function storeIn(folder: string, { id }: Part): string {
  const hash = createHash("sha256").update(id).digest("hex").slice(0, 16);
  return join(folder, STORES, `${id.replaceAll(/\W+/gu, "-").slice(0, 64)}-${hash}`);
}

/** The error for data that orch cannot handle where it is. A snapshot goes on without that part. */
export function refusal({ name, part }: Named, reason: string, hint: string): OrchError {
  const message = `Cannot copy or replace ${name}, because ${reason}`;
  return new OrchError(fault("invalid", message, hint, { reason, refusedPart: part.id }));
}
