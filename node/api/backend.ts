import type { DoctorView } from "../../contract/doctor.ts";
import type { LocalView } from "../../contract/local.ts";
import type {
  CheckStepView,
  ListenerView,
  LiveOverlayView,
  Trial,
} from "../../contract/overlay.ts";
import type { TaskStatsView, TaskView } from "../../contract/tasks.ts";
import type { Request, Response } from "../core/request.ts";
import type { HistogramView } from "../../lib/histogram.ts";
import type { Moment } from "../../lib/moment.ts";
import type { ChannelRequest, LogLine } from "../../runtime/engine.ts";
import type { Login, ResolvedImage } from "../../state/services/image.ts";
import type { JobSpec } from "../../state/spec.ts";
import type { FedEvent } from "../streams/events.ts";

export const MAX_PROBED = 100;

/** What the HTTP API needs from its node. Every call works on every node of the cluster. */
export interface Backend {
  /** The cluster's feature level is at least this. */
  readonly featureLevel: number;
  /**
   * Forwards a request to the manager. If another node becomes the manager meanwhile, forwards the
   * request to that node. If no answer arrives within `timeoutMs`, returns a fault: `no-manager` if
   * nothing was done, or `unknown` if the write may have been done.
   */
  request(request: Request, timeoutMs: number): Promise<Response>;
  /**
   * Seals the content of a secret, so that the core never sees it. `name` is the secret's
   * `configKey`. Throws OrchError `key-missing` or `unreachable`.
   */
  seal(name: string, content: Uint8Array): Promise<string>;
  /**
   * Yields the events after the log index `since`, and then new events as they happen, until
   * `signal` aborts. With `isSwarmPast`, yields only the past events that the Docker API shows.
   */
  events(since: number, signal: AbortSignal, isSwarmPast?: boolean): AsyncIterable<FedEvent>;
  /** Yields the output of a task, read from the node that runs it. */
  logs(task: LoggedTask, options: TaskLogOptions, signal: AbortSignal): AsyncIterable<LogLine>;
  /**
   * Opens a channel to a task on the node that runs it. Both ends send the messages of
   * lib/channel.ts.
   */
  open(
    task: TaskView,
    request: ChannelRequest,
    input: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): AsyncIterable<Uint8Array>;
  /** Measures tasks on their nodes. If a task cannot be measured, its row gives the reason. */
  measure(tasks: readonly TaskView[]): Promise<readonly TaskStatsView[]>;
  /**
   * Yields the lines of a backup of the current state, without newlines. Throws OrchError
   * `no-manager` if no manager answers within `timeoutMs`. A backup that breaks after its first
   * line is not restarted. `secrets`: null if the backup must have no secrets.
   */
  backup(
    secrets: BackupSecrets | null,
    timeoutMs: number,
    signal: AbortSignal,
  ): AsyncIterable<string>;
  readonly registries: Registries;
  readonly inspector: Inspector;
  local(): LocalView;
  counters(): Readonly<Record<string, number>>;
  /** How long the node's operations take, such as disk writes, by the name of the operation. */
  histograms(): Readonly<Record<string, HistogramView>>;
}

/** How a backup seals its secrets. */
export interface BackupSecrets {
  /** The key that the client has made from a passphrase: 32 bytes in base64url. */
  readonly key: string;
  /** The salt that the client needs to derive the key again. It is stored in the backup. */
  readonly salt: string;
}

export type LoggedTask = Pick<TaskView, "id" | "node" | "state" | "startedAt" | "message">;

export interface TaskLogOptions {
  readonly follow: boolean;
  readonly tail: number | null;
  readonly since: Moment | null;
}

/** Asks engines and registries. `leftMs` is the time that is left for the whole request. */
export interface Registries {
  /** Resolves the image tags of a job. Never throws. */
  resolve(job: JobSpec, leftMs: number): Promise<Resolution>;
  /**
   * The same for one of many requests in a row, such as those of `docker stack deploy`. It does not
   * wait again for a registry that has just been slow to fail. `first` is asked before the
   * cluster's own logins are tried.
   */
  resolveInSeries(job: JobSpec, leftMs: number, first?: DigestLookup): Promise<Resolution>;
  /** See `ImageSource.checkLogin`. */
  checkLogin(host: string, login: Login, leftMs: number): Promise<string | null>;
}

/** Returns the digest of an image in its registry, or null. Never throws. */
export type DigestLookup = (image: string) => Promise<string | null>;

/** A warning about the image of a service. */
export type Remark = Readonly<Record<"service" | "message" | "hint", string>>;

export interface Resolution {
  readonly images: readonly ResolvedImage[];
  readonly failures: readonly Readonly<Record<"service" | "image" | "reason" | "hint", string>>[];
  readonly remarks?: readonly Remark[];
}

export type NamedNode = Readonly<Record<"id" | "name", string>>;

/** What a node sees at a path of its machine. */
export interface PathLook {
  readonly kind: "content" | "empty" | "missing" | "unknown";
  /** Is equal on nodes that see the very same file or folder. */
  readonly identity: string;
  readonly isOnNetwork: boolean;
}

/** Asks nodes about their own machines. `leftMs` is the time that is left for the whole request. */
export interface Inspector {
  /** What `orch doctor` reports. Throws OrchError `unreachable` while the node starts. */
  checkMachines(isQuick: boolean, leftMs: number): Promise<DoctorView>;
  /** Returns a look for each path, by the id of each node that answers in time. Never throws. */
  lookAtPaths(
    nodes: readonly NamedNode[],
    paths: readonly string[],
    leftMs: number,
  ): Promise<ReadonlyMap<string, readonly PathLook[]>>;
  /** Asks the nodes of at most `MAX_PROBED` tasks on which ports these listen. Never throws. */
  listenersOf(tasks: readonly TaskView[], leftMs: number): Promise<readonly ListenerView[]>;
  /** Throws OrchError `unreachable`. */
  status(node: NamedNode, leftMs: number): Promise<LiveOverlayView>;
  /** Throws OrchError `unreachable`. */
  tryPath(trial: Trial, leftMs: number): Promise<readonly CheckStepView[]>;
  /**
   * Throws OrchError `conflict` if a program on any node listens on a port that a job would newly
   * publish. `job` is a spec, or the name of a known job. Returns the nodes that did not answer.
   */
  requireFreePorts(
    job: JobSpec | string,
    runs: (service: string) => boolean,
    leftMs: number,
  ): Promise<readonly string[]>;
}
