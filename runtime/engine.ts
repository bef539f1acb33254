import type { ChannelInput, ChannelOutput, TerminalSize } from "../lib/channel.ts";
import type { Fault } from "../lib/errors.ts";
import type { Moment } from "../lib/moment.ts";
import type { DriverName, Resources } from "../state/spec.ts";
import type { TaskId } from "../state/ids.ts";
import type { DataOf } from "../state/schemas/data-of.ts";
import type { containerSchema } from "../state/schemas/tasks/task.ts";
import type { Imaged, ImagePin, LocalImage, Login } from "../state/services/image.ts";
import type { Origin, OwnerId } from "./owner.ts";

/**
 * This file defines the interface between a worker and the engine that runs its tasks. Each task
 * has one container, or one process group if the driver has no containers.
 */

/** Everything that a driver needs to create the container of one task. */
export interface ContainerSpec extends DataOf<typeof containerSchema> {}

/**
 * What a worker can ask an engine to do. Steps are idempotent: repeating a finished step succeeds.
 * A task has at most one step in flight. Steps affect only containers of this node. The exception
 * are steps with `isLeftover`, for a container that another node of the cluster has left behind.
 */
export type EngineStep =
  /**
   * Creates the container, and pulls its image if needed. `sources`: where the machine has each of
   * the container's files. The worker leaves this out, and the event loop adds it.
   */
  | {
      readonly kind: "create";
      readonly spec: ContainerSpec;
      readonly sources?: readonly string[];
      /** The event loop adds this, too. */
      readonly pulling?: PullContext;
      /** The event loop adds this if the container has an address in the overlay. */
      readonly attachment?: Attachment | undefined;
    }
  /**
   * Starts the container. It may have run and exited before. With `isOnce`, such a container stays
   * as it is, and the step succeeds.
   */
  | { readonly kind: "start"; readonly task: TaskId; readonly isOnce?: true }
  /**
   * Asks the container to end, and kills it after `graceMs`. The step is done when the container
   * has exited or does not exist.
   */
  | {
      readonly kind: "stop";
      readonly task: TaskId;
      readonly graceMs: number;
      readonly isLeftover?: true;
    }
  /**
   * Removes the container and everything that belongs to it except named volumes. A running
   * container is killed first.
   */
  | { readonly kind: "remove"; readonly task: TaskId; readonly isLeftover?: true }
  /** Finds the TCP ports on which the task listens. It may be in flight beside another step. */
  | { readonly kind: "probe"; readonly task: TaskId }
  /**
   * Runs the command of an active check in the container, and kills it after `timeoutMs`. The step
   * fails only if the engine cannot tell the result now. It may be in flight beside another step.
   */
  | {
      readonly kind: "test";
      readonly task: TaskId;
      readonly argv: readonly string[];
      readonly timeoutMs: number;
    };

/** What a probe or a test has found. */
export interface Findings {
  /** Absent if the engine cannot tell. */
  readonly ports?: readonly number[];
  readonly hasPassed?: boolean;
}

/** How a container joins the overlay. */
export interface Attachment {
  /** The engine's name of the node's bridge. */
  readonly network: string;
  readonly nameServer: string;
  /** The file on the machine that becomes the container's /etc/resolv.conf. */
  readonly resolvConf: string;
}

/** What a driver needs from its node while it pulls the image of a task. */
export interface PullContext {
  /** The cluster's login for a repository, or null if it has none. Throws if the lookup fails. */
  login(repository: string): Promise<Login | null>;
  /** Takes a short text that says how far the pull is. */
  progress(text: string): void;
  /** Whether the task should still run. */
  isWanted(): boolean;
  readonly supply?: ImageSupply | undefined;
}

/**
 * Loads an image from the cluster's holders into the engine, under its `travelName`. Returns null
 * then. If no holder has it, returns the reason, which may be empty. Throws if the transfer fails.
 */
export type ImageSupply = (call: {
  readonly spec: Imaged;
  readonly key: string;
  readonly loader: ImageLoader;
  /** Whether to wait for an image that is still on its way to the holders. */
  readonly mayWait: boolean;
  readonly report: (amount: Readonly<Record<"doneBytes" | "totalBytes", number>>) => void;
  readonly signal: AbortSignal;
}) => Promise<string | null>;

/** What decides which images a container needs, and how it gets them. */
export type ImageUser = Pick<
  ContainerSpec,
  "slot" | "image" | "imagePin" | "pull" | "options" | "volumes"
>;

/** The files of an image. Hashes, sizes and content are those of the uncompressed bytes. */
export interface ImageBlobs {
  readonly config: { readonly hash: string; readonly bytes: number };
  readonly layers: readonly ImageBlobs["config"][];
  readonly content: (hash: string) => AsyncIterable<Uint8Array>;
  /** The same hashes, with the sizes and bytes of layers that are compressed and not checked. */
  readonly compressed?: ImageBlobs;
}

export interface ImageLoader {
  /** How many of the first layers a load may omit, because the engine has them. */
  sharedLayers(layers: readonly string[]): Promise<number>;
  /** The engine has an image with this name only after a success. */
  load(name: string, image: ImageBlobs, omitted: number, signal: AbortSignal): Promise<void>;
  /** The archive of an image, as `docker save` writes it. */
  save(id: string): AsyncIterable<Uint8Array>;
}

/** What must be known to copy an image out of an engine. */
export interface ImageDetails {
  readonly id: string;
  /** See `ImagePin`. */
  readonly content: string;
  readonly architecture: string;
  /** The hashes of the uncompressed layers, the lowest first. */
  readonly layers: readonly string[];
  readonly bytes: number;
  readonly createdMs: number | null;
}

/** What an engine can find out about images and registries. */
export interface ImageSource {
  /** The image that the engine has under this name. Null if it has none for the platform. */
  local(image: string, platform: string | null): Promise<LocalImage | null>;
  /** The engine's copy of the pinned image of the tag `image`, under any name. */
  pinned(image: string, pin: ImagePin, platform: string | null): Promise<LocalImage | null>;
  /** Null if the engine lacks the service's image. */
  details(service: Imaged): Promise<ImageDetails | null>;
  /** Gets the images that a container would need. Throws as the step `create` would. */
  provide(user: ImageUser & Imaged, context: PullContext): Promise<void>;
  readonly loader: ImageLoader;
  /**
   * The digest of a name in its registry, for all platforms. `anonymous`: not even the machine's
   * own login is used. Throws OrchError `image-missing`.
   */
  remote(image: string, login: Login | null | "anonymous"): Promise<string>;
  /**
   * Returns null if the registry accepts the login, or the reason if the registry could not be
   * asked. Throws OrchError `invalid` if it refuses the login.
   */
  checkLogin(host: string, login: Login): Promise<string | null>;
}

export type StepOutcome =
  | ({ readonly kind: "done" } & Findings)
  /**
   * With the codes `image-missing` and `engine-refused`, the engine can never run this task. With
   * any other code, such as `engine-unavailable`, the worker should try the step again.
   */
  | { readonly kind: "failed"; readonly fault: Fault };

/** What an engine reports about the container of one task. */
export interface ContainerStatus {
  readonly task: TaskId;
  readonly state: "created" | "running" | "exited" | "gone";
  /**
   * The code of the last exit, or 128 + the number of the signal that killed the container. Null if
   * the state is not `exited`, or if the engine reports no valid code.
   */
  readonly exitCode: number | null;
  /**
   * Explains the last exit, such as "out of memory" or "killed by SIGKILL", or says what the last
   * failed health check has printed. Empty if there is nothing to add.
   */
  readonly message: string;
  /**
   * The result of the container's health checks. Null if it does not run, or has no health check.
   */
  readonly health: Health | null;
  /** Set while it is `healthy` although its last check has failed. Describes such a failure. */
  readonly failedCheck?: string | undefined;
  /**
   * Set if the container did not exit by itself, but was stopped by its engine or machine. Its exit
   * code then says nothing about its work. After a `stop` step, this may be set or not.
   */
  readonly isInterrupted?: true;
  /** Set if somebody other than orch has paused the running container. */
  readonly isPaused?: true | undefined;
  /** Set if the kernel has killed it for lack of memory. */
  readonly isOutOfMemory?: true;
  /** Set if the container is known to have a writable volume, also one that its image declares. */
  readonly hasVolumes?: true;
  /** Where it writes to anonymous volumes of its slot, sorted. Absent if that is not known. */
  readonly anonymous?: readonly string[];
  /** The id of its image, if another program has created it anew with another one. */
  readonly otherImage?: string;
  /** The slot of its task. Absent if that is not known. */
  readonly slot?: string;
  /** The engine's id of the container. Absent for a process. */
  readonly containerId?: string;
  readonly startedAtMs: number | null;
  readonly finishedAtMs: number | null;
}

/**
 * `starting`: no check has passed yet, but too few have failed to call the container unhealthy.
 */
export type Health = "starting" | "healthy" | "unhealthy";

/** A container of another node, on an engine that this node uses too. */
export interface OtherContainer {
  readonly status: ContainerStatus;
  readonly stopGraceMs: number;
  readonly owner: OwnerId;
  readonly origin: Origin;
}

export type ListOutcome =
  | {
      readonly kind: "listed";
      readonly statuses: readonly ContainerStatus[];
      /** The containers that other nodes created on the same engine. */
      readonly others: readonly OtherContainer[];
    }
  | { readonly kind: "failed"; readonly fault: Fault };

/**
 * Runs the containers of one node, and lists those of other nodes. It takes callbacks instead of
 * promises, so that the simulator can run the memory engine in virtual time. Each callback is
 * called exactly once, possibly before the method returns.
 */
export interface Engine {
  readonly name: DriverName;
  perform(step: EngineStep, done: (outcome: StepOutcome) => void): void;
  /** Lists all containers, including those that an earlier process of this node created. */
  list(done: (outcome: ListOutcome) => void): void;
  /**
   * Calls the listener at every start, end and removal of a container. A second call replaces the
   * listener.
   */
  watch(listener: (status: ContainerStatus) => void): void;
}

/**
 * An engine with the additional methods that a real node needs, such as reading the output of
 * tasks. The simulator needs only `Engine`.
 */
export interface Driver extends Engine {
  /** Absent if the driver has no images. */
  readonly images?: ImageSource;
  /** Why the driver cannot tell now which containers run. Null or missing if it can. */
  readonly problem?: string | null;
  /**
   * Yields the lines of a task's output, oldest first. With `follow` it waits for further lines
   * until `signal` aborts.
   */
  logs(task: TaskId, options: LogOptions): AsyncIterable<LogLine>;
  /** Null if the task has no container. Throws OrchError if the engine does not answer. */
  logOrigin(task: TaskId): Promise<LogOrigin | null>;
  /**
   * Opens a channel to a task. The first output is `started`, and the last one is `exit`. Nothing
   * is read from `input` before `started`. When `signal` aborts, the channel ends, and a command
   * that still runs receives SIGHUP. Throws OrchError `engine-refused` if the driver or the task
   * cannot do what is asked.
   */
  open(
    task: TaskId,
    request: ChannelRequest,
    input: AsyncIterable<ChannelInput>,
    signal: AbortSignal,
  ): AsyncIterable<ChannelOutput>;
  /** The engine's id of the task's container, if the driver knows it. */
  containerIdOf?(task: TaskId): string | undefined;
  /** Measures tasks. Leaves out those that do not run. */
  measure(tasks: readonly TaskId[]): Promise<readonly TaskUsage[]>;
  /** Missing if the driver keeps everything in the node's data folder. */
  readonly storage?: EngineStorage;
  readonly volumes?: EngineVolumes;
  /** Checks that the engine answers. Throws OrchError `engine-unavailable` if it does not. */
  ping(): Promise<void>;
  /** Stops watching. The containers keep running. */
  close(): Promise<void>;
}

/** Manages the data on an engine's own disk. The methods throw if the engine does not answer. */
export interface EngineStorage {
  /** Returns the folder with the engine's data, or null if it is on another machine. */
  folder(): Promise<string | null>;
  /** Returns that folder and those with the engine's images. None of another machine. */
  folders(): Promise<readonly string[]>;
  /**
   * Removes images that this node has pulled if no container has used them for a while, and returns
   * their names. Call it often: it does nothing until the next check is due. `nowMs` is the date.
   */
  removeImages(isUrgent: boolean, nowMs: number): Promise<readonly string[]>;
}

export interface EngineVolume {
  readonly name: string;
  /** The job or stack that has created it, according to its label. */
  readonly stack: string | null;
  /** The folder or share that it only mounts. Null if the volume holds its data itself. */
  readonly device: string | null;
}

/** The volumes of an engine. Both calls throw OrchError. */
export interface EngineVolumes {
  /** Leaves out the volumes that the engine has named itself. */
  list(): Promise<readonly EngineVolume[]>;
  /** Deletes a volume, unless a container has it. A missing volume is no error. */
  remove(name: string): Promise<void>;
}

export interface LogOptions {
  readonly follow: boolean;
  /** How many of the existing lines to yield, counted from the end. Null means all. */
  readonly tail: number | null;
  /**
   * Starts at the first line whose timestamp is at or after this time. All following lines are
   * included, even if the clock of the timestamps was set back. Null means that no lines are
   * skipped.
   */
  readonly since: Moment | null;
  readonly signal: AbortSignal;
}

/** The container whose output `logs` yields. */
export interface LogOrigin {
  readonly slot: string;
  /** Tells the containers of one task apart. */
  readonly container: string;
  /** The last start. Null if the container has never run. */
  readonly startedAtMs: number | null;
  /** Whether the output has filled all its files, so that its beginning may be gone. */
  readonly mayBeRotated: boolean;
}

export interface LogLine {
  readonly stream: "stdout" | "stderr";
  readonly timeMs: number;
  /** The text of the line without its line end. */
  readonly text: string;
}

/** What a client can do with a running task over a channel. */
export type ChannelRequest =
  /** Runs a command in the surroundings of the task, and returns its exit code. */
  | {
      readonly kind: "exec";
      readonly command: readonly string[];
      /** Further variables, as `KEY=value`. */
      readonly environment: readonly string[];
      /** Null means the user of the task. */
      readonly user: string | null;
      /** Null means the working directory of the task. */
      readonly workingDir: string | null;
      /** The size of the command's terminal. Null means that it gets no terminal. */
      readonly terminal: TerminalSize | null;
    }
  /** Connects with stdin, stdout and stderr of the task itself. */
  | { readonly kind: "attach" }
  /** Sends a file or folder of the task as a tar stream to stdout. */
  | { readonly kind: "copy-from"; readonly path: string }
  /**
   * Unpacks a tar stream from stdin: into the folder `path` if it exists, otherwise into its parent
   * folder.
   */
  | { readonly kind: "copy-to"; readonly path: string }
  /** Connects stdin and stdout with a TCP port of the task. */
  | { readonly kind: "connect"; readonly port: number };

/**
 * A task's resource usage since its start. All figures except memory are cumulative. Null means
 * that the engine does not measure the figure.
 */
export interface TaskUsage {
  readonly task: TaskId;
  /** When the figures were read, by any clock that does not change between two measurements. */
  readonly atMs: number;
  readonly cpuMs: number;
  readonly memoryBytes: number;
  /** The task's limit, or the memory of the machine if it has none. */
  readonly memoryLimitBytes: number;
  readonly networkRxBytes: number | null;
  readonly networkTxBytes: number | null;
  readonly blockReadBytes: number | null;
  readonly blockWriteBytes: number | null;
  readonly processes: number | null;
}

export interface Usage extends Resources {
  /** The load average of the last minute, in thousandths. */
  readonly load1Milli: number;
  /**
   * The bytes per second that the machine receives on all network interfaces except the loopback.
   * Null if the system does not provide this.
   */
  readonly networkRxBytesPerS: number | null;
  /** Like `networkRxBytesPerS`, but for the bytes that the machine sends. */
  readonly networkTxBytesPerS: number | null;
}
