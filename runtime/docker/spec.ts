import type { ContainerCreateOptions, ContainerInspectInfo, HostConfig } from "dockerode";
import { z } from "zod";
import type { Fault } from "../../lib/errors.ts";
import { fault } from "../../lib/errors.ts";
import { type TaskId, taskId } from "../../state/ids.ts";
import type { HealthCheck, Hook } from "../../state/spec.ts";
import type { ContainerSpec, ContainerStatus, OtherContainer } from "../engine.ts";
import { checkOutput } from "../health-check.ts";
import { exitMessage } from "../exit-message.ts";
import { mountFields } from "./mounts.ts";
import { lostChainsHint } from "./network-options.ts";
import { logConfig, withOptions } from "./options.ts";
import { originOf, type Owner } from "../owner.ts";
import { swarmLabels } from "../../state/tasks/swarm-identity.ts";
import { plainTarget } from "../../state/tasks/volume.ts";
import { MIRROR_VOLUME } from "../../state/data/mirror-sets.ts";

type EngineCheck = NonNullable<ContainerCreateOptions["Healthcheck"]> & {
  readonly StartInterval: number;
};

export const TASK_LABEL = "orch.task";
export const NODE_LABEL = "orch.node";
const RAFT_ID_LABEL = "orch.raft-id";
export const SLOT_LABEL = "orch.slot";
export const CLUSTER_LABEL = "orch.cluster";
const HOST_LABEL = "orch.host";
const FOLDER_LABEL = "orch.folder";
/** The label with the `container_name` of a container's service. */
export const NAME_LABEL = "orch.container-name";
/** The hooks, for the next process of the node. Their environments are in hook-files.ts. */
export const HOOK_LABELS = { postStart: "orch.post-start", preStop: "orch.pre-stop" } as const;
/** The id of the image from which orch has created the container. A copy keeps the label. */
const IMAGE_LABEL = "orch.image-id";
const GRACE_LABEL = "orch.stop-grace-ms";
/** The stop grace of a container whose label is missing or damaged. */
const USUAL_GRACE_MS = 10_000;
const MIB = 1024 * 1024;

/**
 * Returns the labels that select all containers of a node, or only that of one task. The cluster's
 * id is not among them, because a cluster gets a new id when it is recovered, while its tasks keep
 * running.
 */
export function ownLabels(owner: Owner, task: TaskId | null): string[] {
  const labels = [`${NODE_LABEL}=${owner.nodeId}`];
  return task === null ? labels : [...labels, `${TASK_LABEL}=${task}`];
}

/** A container as the engine's list describes it. */
interface ListedContainer {
  readonly Labels: Readonly<Record<string, string | undefined>>;
  readonly State: string;
}

export function isOwn({ Labels }: Pick<ListedContainer, "Labels">, owner: Owner): boolean {
  return Labels[NODE_LABEL] === owner.nodeId;
}

/** Describes a container that another node created. */
export function otherContainer({ Labels, State }: ListedContainer, self: Owner): OtherContainer {
  const label = (name: string): string => Labels[name] ?? "";
  const grace = label(GRACE_LABEL);
  return {
    status: statusFrom(taskId(label(TASK_LABEL)), { Status: State }),
    stopGraceMs: /^\d{1,9}$/u.test(grace) ? Number(grace) : USUAL_GRACE_MS,
    owner: {
      clusterId: label(CLUSTER_LABEL),
      nodeId: label(NODE_LABEL),
      raftId: Number(label(RAFT_ID_LABEL)),
    },
    origin: originOf({ host: label(HOST_LABEL), folder: label(FOLDER_LABEL) }, self),
  };
}

/** The environments of hooks stay out of the labels, which `docker ps` shows. */
function hookLabel(hooks: readonly Hook[] = []): string {
  return JSON.stringify(hooks.map(({ environment: _hidden, ...rest }) => rest));
}

/**
 * Returns the options with which the Engine API creates the container of a task. `sources`: where
 * the machine has each of the spec's files.
 */
export function createOptions(
  spec: ContainerSpec & { readonly image: string; readonly imageId?: string },
  owner: Owner,
  sources: readonly string[] = [],
): ContainerCreateOptions {
  const { entrypoint, command, workingDir } = spec;
  const options: ContainerCreateOptions = {
    Image: spec.image,
    Env: Object.entries(spec.environment).map(([key, value]) => `${key}=${value}`),
    Labels: {
      ...(spec.swarm && swarmLabels(spec.job, spec.swarm, owner.nodeId)),
      [CLUSTER_LABEL]: owner.clusterId,
      [NODE_LABEL]: owner.nodeId,
      [RAFT_ID_LABEL]: String(owner.raftId),
      [HOST_LABEL]: owner.host,
      [FOLDER_LABEL]: owner.folder,
      [GRACE_LABEL]: String(spec.stopGraceMs),
      [TASK_LABEL]: spec.task,
      [SLOT_LABEL]: spec.slot,
      "orch.job": spec.job,
      "orch.service": spec.service,
      // Always set these labels. Otherwise they are inherited from the image, which could then give
      // itself privileged hooks.
      [HOOK_LABELS.postStart]: hookLabel(spec.options.postStart),
      [HOOK_LABELS.preStop]: hookLabel(spec.options.preStop),
      ...(spec.imageId !== undefined && { [IMAGE_LABEL]: spec.imageId }),
      [NAME_LABEL]: spec.options.containerName ?? "",
    },
    ExposedPorts: Object.fromEntries(
      spec.ports.map((port) => [`${port.container}/${port.protocol}`, {}]),
    ),
    HostConfig: hostConfig(spec, sources),
  };
  if (entrypoint !== null) options.Entrypoint = [...entrypoint];
  if (command !== null) options.Cmd = [...command];
  if (workingDir !== null) options.WorkingDir = workingDir;
  // Otherwise the command would not see the end of its input.
  if (spec.oneOff !== undefined) options.StdinOnce = true;
  if (spec.health !== null) options.Healthcheck = checkOptions(spec.health);
  return withOptions(options, spec.options);
}

function nanoseconds(ms: number | null): number {
  return (ms ?? 0) * 1_000_000;
}

/**
 * The engine takes 0 to mean the image's own value. Engines before API 1.44 ignore the start
 * interval, and check at the usual interval from the start.
 */
function checkOptions({
  test,
  intervalMs,
  timeoutMs,
  retries,
  startPeriodMs,
  startIntervalMs,
}: HealthCheck): EngineCheck {
  return {
    ...(test === null ? {} : { Test: [...test] }),
    Interval: nanoseconds(intervalMs),
    Timeout: nanoseconds(timeoutMs),
    Retries: retries ?? 0,
    StartPeriod: nanoseconds(startPeriodMs),
    StartInterval: nanoseconds(startIntervalMs),
  };
}

/** The platform of the image, which is part of the URL when an image is pulled or used. */
export function platformOf({ options }: Pick<ContainerSpec, "options">): {
  readonly platform?: string;
} {
  return options.platform === undefined ? {} : { platform: options.platform };
}

function hostConfig(spec: ContainerSpec, sources: readonly string[]): HostConfig {
  const bindings: Record<string, { HostIp: string; HostPort: string }[]> = {};
  for (const {
    container,
    protocol,
    host,
    isIngress,
    address = spec.publishAddress,
  } of spec.ports) {
    if (isIngress === true) continue;
    const places = (bindings[`${container}/${protocol}`] ??= []);
    places.push({ HostIp: address, HostPort: String(host) });
  }
  const config: HostConfig = {
    PortBindings: bindings,
    ...mountFields(spec, sources),
    // The engine must not restart containers, because the worker restarts its tasks itself.
    RestartPolicy: { Name: "no" },
    LogConfig: logConfig("", {}),
  };
  const { cpuMilli, memoryMib } = spec.limits;
  if (cpuMilli !== null) config.NanoCpus = cpuMilli * 1_000_000;
  if (memoryMib !== null) {
    config.Memory = memoryMib * MIB;
    // Without this setting, the container could use the same amount of memory again as swap.
    config.MemorySwap = memoryMib * MIB;
  }
  return config;
}

/**
 * What an engine says about the state of a container. Engines differ, so only the status itself is
 * taken for granted.
 */
type EngineState = Pick<ContainerInspectInfo["State"], "Status"> &
  Readonly<Partial<Record<keyof ContainerInspectInfo["State"], unknown>>>;

/** Converts the engine's description of a container into a status. */
export function statusFrom(task: TaskId, state: EngineState): ContainerStatus {
  const startedAtMs = timeOf(state.StartedAt);
  const times = { startedAtMs, finishedAtMs: null };
  const none = { task, exitCode: null, message: "", health: null, ...times };
  if (["created", "configured", "initialized"].includes(state.Status))
    return { ...none, state: "created" };
  if (["running", "paused", "restarting", "stopping"].includes(state.Status))
    return { ...none, state: "running", ...healthFrom(state.Health) };
  const said = state.OOMKilled === true ? "out of memory" : state.Error;
  const exitCode = exitCodeOf(state.ExitCode);
  return {
    task,
    state: "exited",
    exitCode,
    message: typeof said === "string" && said !== "" ? said : exitMessage(exitCode),
    ...(state.OOMKilled === true && { isOutOfMemory: true }),
    health: null,
    startedAtMs,
    finishedAtMs: timeOf(state.FinishedAt),
  };
}

/** Compares a container's image with the one that orch chose. Podman leaves out `sha256:`. */
export function otherImageFrom(
  labels: ListedContainer["Labels"] | undefined,
  image: string,
): Pick<ContainerStatus, "otherImage"> {
  const [own, found] = [labels?.[IMAGE_LABEL] ?? "", image].map(
    (id) => /^(?:sha256:)?([0-9a-f]{64})$/u.exec(id)?.[1],
  );
  return own && found && own !== found ? { otherImage: `sha256:${found}` } : {};
}

const writableVolume = z.object({ Type: z.literal("volume"), RW: z.literal(true) });

/** Reads from the engine's list of a container's mounts whether it writes to a volume. */
export function volumesFrom(mounts: unknown): Pick<ContainerStatus, "hasVolumes"> {
  const has =
    Array.isArray(mounts) && mounts.some((each) => writableVolume.safeParse(each).success);
  return has ? { hasVolumes: true } : {};
}

const mountedVolume = writableVolume.extend({ Name: z.string(), Destination: z.string() });
const askedMounts = z.object({
  Mounts: z.array(z.object({ Source: z.string().optional(), Target: z.string() })),
});

/** Finds the volumes that orch has named for the container's slot. */
export function anonymousFrom(
  labels: ListedContainer["Labels"] | undefined,
  mounts: unknown,
  config: unknown,
): Pick<ContainerStatus, "anonymous"> {
  const slot = labels?.[SLOT_LABEL];
  if (slot === undefined || !Array.isArray(mounts)) return {};
  const targets = mounts.flatMap((each) => {
    const { data } = mountedVolume.safeParse(each);
    const name = data?.Name.replace(MIRROR_VOLUME, "") ?? "";
    if (data === undefined || /^(.+)_[0-9a-f]{16}$/u.exec(name)?.[1] !== slot) return [];
    // The name is made of the target as it was written, but the engine lists it in its normal form.
    const asked = askedMounts
      .safeParse(config)
      .data?.Mounts.find(({ Source }) => Source === data.Name);
    return plainTarget(asked?.Target ?? data.Destination);
  });
  return { anonymous: targets.toSorted() };
}

/** Engines without health checks leave this out, and Podman writes an empty status. */
const engineHealth = z.object({
  Status: z.enum(["starting", "healthy", "unhealthy"]),
  FailingStreak: z.number().catch(0),
  Log: z.array(z.object({ ExitCode: z.number(), Output: z.string() })).nullish(),
});

/** Reads the result of the health checks, and what the last one has printed if it failed. */
function healthFrom(health: unknown): Pick<ContainerStatus, "health" | "message" | "failedCheck"> {
  const read = engineHealth.safeParse(health);
  if (!read.success) return { health: null, message: "" };
  const { Status: status, FailingStreak: failures, Log: log } = read.data;
  const last = log?.findLast(({ ExitCode }) => ExitCode !== 0);
  if (last === undefined) return { health: status, message: "" };
  const output = checkOutput(last.ExitCode, last.Output);
  if (status === "unhealthy") return { health: status, message: output };
  const hasFailed = status === "healthy" && failures > 0;
  return { health: status, message: "", ...(hasFailed && { failedCheck: output }) };
}

/**
 * Returns an exit code that an engine reports as a number or as text, or null if it is not an
 * integer. The replicated state refuses any other number.
 */
export function exitCodeOf(value: unknown): number | null {
  const code = typeof value === "string" && /^-?\d+$/u.test(value) ? Number(value) : value;
  return typeof code === "number" && Number.isSafeInteger(code) ? code : null;
}

/**
 * Converts a time of the engine to epoch milliseconds. Returns null if the event never happened,
 * which the engine writes as a time in the year 1.
 */
function timeOf(text: unknown): number | null {
  const timeMs = typeof text === "string" ? Date.parse(text) : NaN;
  return Number.isNaN(timeMs) || timeMs <= 0 ? null : timeMs;
}

/**
 * Matches the messages of Docker and Podman about a port that is already in use, and finds the
 * port.
 */
const PORT_IN_TEXT =
  /(?:Bind for|listen (?:tcp|udp)[46]?|bind host port(?: for)?|exposing port \w+) (?:[\d.]*|\[[^\]]*\]):(\d+)/iu;

/** Returns the fault for a step that the engine refuses. `text` is the engine's own message. */
export function refusal(what: string, text: string, task: TaskId): Fault {
  const port = /already (?:allocated|in use)/u.test(text)
    ? PORT_IN_TEXT.exec(text)?.[1]
    : undefined;
  if (port !== undefined) {
    return fault(
      "engine-refused",
      `${what}: port ${port} of this node is already in use: ${text}`,
      "Publish another port, or leave out the host port so that the scheduler chooses a free one.",
      { task, port: Number(port) },
    );
  }
  if (/no space left|disk quota exceeded/iu.test(text)) {
    const hint = "Free some space on the disk of that node's engine, then run the job again.";
    return fault("engine-refused", `${what}: ${text}`, hint, { task });
  }
  const isPathMissing = /bind source path does not exist/u.test(text);
  return fault(
    "engine-refused",
    `${what}: ${text}`,
    isPathMissing
      ? "Create the path on that node, or bring it back if it had data. Configs and secrets are only there if the engine runs on the node's own machine."
      : (lostChainsHint(text) ??
          "Correct the command, volumes or ports of the service, then run the job again."),
    { task, ...(isPathMissing && { isPathMissing }) },
  );
}

/** Whether an error only means that the engine is starting or stopping. */
export function isTransient(status: number | null, text: string): boolean {
  if (status === null || status === 503) return true;
  return (
    status >= 500 &&
    /shutting down|context canceled|containerd.*(?:not running|unavailable)|transport is closing|error while dialing/iu.test(
      text,
    )
  );
}

/**
 * Whether a refused start shows that the container itself is damaged, as after a power cut. Other
 * causes, such as a port in use, would stop a new container too, and are not worth its files.
 */
export function isBroken(text: string): boolean {
  return /RWLayer of container|creating overlay mount.*(?:no such file|invalid argument)|marked for removal|snapshot \S+ does not exist|network \S+ not found/iu.test(
    text,
  );
}

export function needsImage(spec: ContainerSpec): Fault {
  return fault(
    "engine-refused",
    `${spec.slot} has no image, but the docker driver needs one`,
    "Add an image to the service, or use the process driver.",
    { task: spec.task },
  );
}

export function notCreated(task: TaskId): Fault {
  return fault(
    "engine-refused",
    `The container of task ${task}, or one of its networks, was removed or damaged before it could start`,
    "",
    { task },
  );
}
