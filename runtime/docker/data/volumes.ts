import { posix } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type Docker from "dockerode";
import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import { referencesOf } from "../../../state/schemas/services/sidecar.ts";
import { writtenData } from "../../../state/tasks/volume.ts";
import type { ContainerSpec } from "../../engine.ts";
import type { Owner } from "../../owner.ts";
import { rest } from "../../pulse.ts";
import type { EngineAddress } from "../address.ts";
import { CALL_MS, connect, withTimeout } from "../client.ts";
import { CLUSTER_LABEL, isOwn } from "../spec.ts";
import { SERVICE_NAME_LABEL } from "../../../state/tasks/swarm-identity.ts";
import { MIRROR_VOLUME } from "../../../state/data/mirror-sets.ts";

/** How long the engine may take to list its volumes. A volume plugin can make it hang. */
const LIST_MS = 5_000;
/** The minimum interval between two listings, because each change becomes a log entry. */
const PAUSE_MS = 250;
/** How often the volumes are listed without an event, because events can get lost. */
const RELIST_MS = 10_000;

/** Matches the names that the engine and orch give to anonymous volumes. */
const ANONYMOUS = /^[0-9a-f]{64}$|\.\d+_[0-9a-f]{16}$/u;
const listSchema = z.object({ Volumes: z.array(z.object({ Name: z.string() })).nullish() });

/** Returns the sorted names of an engine's named volumes, or null if the engine does not tell. */
export async function volumeNames(address: EngineAddress): Promise<readonly string[] | null> {
  try {
    const answer = await withTimeout(LIST_MS, (abortSignal) =>
      connect(address).listVolumes({ abortSignal }),
    );
    const names = (listSchema.parse(answer).Volumes ?? []).map(({ Name }) => Name);
    return names
      .filter((name) => /^[\w.-]{1,255}$/u.test(name) && !ANONYMOUS.test(name))
      .filter((name) => !MIRROR_VOLUME.test(name))
      .toSorted();
  } catch {
    return null;
  }
}

/**
 * Calls `tell` with the names of the engine's volumes, at once and whenever they may have changed,
 * until `signal` aborts. It follows the engine's events, because a script may create a volume and
 * run its job in the same second.
 */
export function followVolumes(
  address: EngineAddress,
  tell: (names: readonly string[]) => void,
  signal: AbortSignal,
): Promise<void> {
  const filters = { type: ["volume"], event: ["create", "destroy", "remove", "prune"] };
  return follow({ address, filters, list: volumeNames }, tell, signal);
}

interface Followed<Listed> {
  readonly address: EngineAddress;
  /** The events after which the list may differ. */
  readonly filters: Readonly<Record<string, readonly string[]>>;
  /** The time between two lists while the engine sends no such event. */
  readonly quietMs?: number;
  readonly list: (address: EngineAddress) => Promise<Listed | null>;
}

/** Calls `tell` with a list of the engine, at once and whenever it may have changed. */
export async function follow<Listed>(
  { address, list, quietMs = RELIST_MS, ...followed }: Followed<Listed>,
  tell: (listed: Listed) => void,
  signal: AbortSignal,
): Promise<void> {
  const filters = JSON.stringify(followed.filters);
  // An event may come before the list shows its change, so one more list follows soon.
  let wasQuiet = false;
  while (!signal.aborted) {
    const round = new AbortController();
    const end = (): void => round.abort();
    const endSoon = (): void => void rest(RELIST_MS, round.signal).then(end);
    signal.addEventListener("abort", end);
    // Listen before the list is read, so that no change falls between the two.
    const isHeard = await withTimeout(LIST_MS, async () => {
      const events = await connect(address).getEvents({ filters, abortSignal: round.signal });
      events.on("data", end).on("error", end).on("close", endSoon);
      return true;
    }).catch(() => false);
    const listed = await list(address);
    if (listed !== null && !signal.aborted) tell(listed);
    await delay(PAUSE_MS, undefined, { ref: false });
    const waitMs = wasQuiet && isHeard && listed !== null ? quietMs : RELIST_MS;
    await rest(waitMs, round.signal);
    wasQuiet = !round.signal.aborted;
    signal.removeEventListener("abort", end);
    end();
  }
}

const imageSchema = z.object({ Config: z.object({ Volumes: z.record(z.string(), z.unknown()) }) });

/**
 * Adds an anonymous volume for each VOLUME of the image that has no other mount. The engine would
 * give every container an empty volume, but Compose keeps the content across updates. Throws the
 * client's error 404 if the engine does not have the image.
 */
export async function withImageVolumes<Spec extends ContainerSpec & { readonly image: string }>(
  client: Docker,
  spec: Spec,
): Promise<Spec & { readonly imageId: string }> {
  const image = await withTimeout(CALL_MS, () => client.getImage(spec.image).inspect());
  const declared = Object.keys(imageSchema.safeParse(image).data?.Config.Volumes ?? {});
  const taken = [
    ...[...spec.volumes, ...spec.files].map(({ target }) => target),
    ...(spec.options.tmpfs ?? []).map((entry) => entry.replace(/:.*/su, "")),
    ...(await inheritedTargets(client, spec)),
  ].map(normal);
  const added = [...new Set(declared.filter((path) => path.startsWith("/")).map(normal))]
    .filter((target) => !taken.includes(target))
    .map((target) => ({ kind: "anonymous", target, readOnly: false }) as const);
  return { ...spec, volumes: [...spec.volumes, ...added], imageId: image.Id };
}

/** Returns the paths at which `volumes_from` mounts something. The spec must name containers. */
async function inheritedTargets(
  client: Docker,
  { options }: ContainerSpec,
): Promise<readonly string[]> {
  const id = referencesOf(options).flatMap(({ option, name }) =>
    option === "volumesFrom" ? name : [],
  );
  if (id.length === 0) return [];
  const sources = await withTimeout(CALL_MS, (abortSignal) =>
    client.listContainers({ all: true, filters: { id }, abortSignal }),
  );
  return sources.flatMap(({ Mounts }) => Mounts.map(({ Destination }) => Destination));
}

function normal(path: string): string {
  return posix.resolve("/", path);
}

/**
 * Throws OrchError `conflict` while the service still runs outside this cluster and writes to the
 * same data, for example under Docker Compose. Two databases would destroy their files. Other
 * programs may share the data, as they may under Compose.
 */
export async function requireSoleWriter(
  client: Docker,
  spec: ContainerSpec,
  owner: Owner,
): Promise<void> {
  const written = writtenData(spec);
  if (written.length === 0) return;
  const running = await withTimeout(CALL_MS, (abortSignal) =>
    client.listContainers({ abortSignal }),
  );
  for (const container of running.filter((each) => isSameService(each, spec, owner))) {
    const data = written.find((name) =>
      container.Mounts.some(({ RW, Name, Source }) => RW && (Name === name || Source === name)),
    );
    if (data === undefined) continue;
    const name = container.Names[0]?.replace(/^\//u, "") ?? container.Id;
    const message = `The container ${name}, which is not of this cluster, still writes to ${data}`;
    const hint = `Stop it on that node, with \`docker compose down\` or \`docker stop ${name}\`.`;
    throw new OrchError(fault("conflict", message, hint, { task: spec.task }));
  }
}

function isSameService(
  container: Docker.ContainerInfo,
  { swarm, job, service, image }: ContainerSpec,
  owner: Owner,
): boolean {
  const { Labels, Image } = container;
  if (isOwn(container, owner) || Labels[CLUSTER_LABEL] === owner.clusterId) return false;
  const name = Labels["com.docker.compose.service"] ?? Labels["orch.service"];
  if (
    name === service ||
    Labels[SERVICE_NAME_LABEL] === (swarm?.serviceName ?? `${job}_${service}`)
  )
    return true;
  return Image === image;
}
