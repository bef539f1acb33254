import { setTimeout as delay } from "node:timers/promises";
import { z } from "zod";
import { ERRORS, fault, OrchError } from "../lib/errors.ts";
import { parseJson } from "../lib/json.ts";
import { LineDecoder } from "../lib/line-buffer.ts";
import type { HistogramView } from "../lib/histogram.ts";
import type { ChannelRequest, LogLine } from "../runtime/engine.ts";
import type { Engines } from "../runtime/engines.ts";
import { type NodeId, nodeId, taskId } from "../state/ids.ts";
import { jobSpecSchema } from "../state/schemas/job.ts";
import type { JobSpec } from "../state/spec.ts";
import type { Disk } from "./core/ports/disk.ts";
import type { Network } from "./core/ports/network.ts";
import type { Request, Response } from "./core/request.ts";
import { leftFault } from "./core/shutdown.ts";
import { eventView } from "./core/views/cluster.ts";
import type { EventView } from "../contract/cluster.ts";
import type { LocalView } from "../contract/local.ts";
import type { TaskStatsView, TaskView } from "../contract/tasks.ts";
import type { NodeLoop } from "./event-loop.ts";
import { type Vault, VaultRequest } from "./secrets/vault.ts";
import { formatToken } from "./network/libp2p/token.ts";
import { SnapshotRequest, serveSnapshot } from "./storage/snapshot-transfer.ts";
import { PeerPaths } from "./peers/paths.ts";
import { TaskChannels } from "./streams/task-channels.ts";
import { TaskMeter } from "./streams/task-meter.ts";
import type { Backend, BackupSecrets, LoggedTask, TaskLogOptions } from "./api/backend.ts";
import { backupSecrets, backupText } from "./streams/backup.ts";
import { eventFeed, type FedEvent, fedEventSchema } from "./streams/events.ts";
import { joinedTexts } from "./peers/joined-texts.ts";
import { ImageResolver } from "./images/resolver.ts";
import { NodeInspector, questionSchema } from "./overlay/inspection/inspector.ts";
import { imageSchema } from "../state/schemas/image.ts";

/**
 * How often an event stream checks whether its node has left the cluster, or has started or stopped
 * holding the log.
 */
const CHECK_ROLE_MS = 500;
/** How long to wait before a broken event stream is opened again. */
const RETRY_MS = 500;
/** The delay before retrying a backup that could not begin. */
const BACKUP_RETRY_MS = 100;

/** The requests to another node that are answered with a bulk stream. */
const BulkRequest = z.discriminatedUnion("kind", [
  z.object({
    kind: z.literal("logs"),
    task: z.string(),
    options: z.object({
      follow: z.boolean(),
      tail: z.number().nullable(),
      since: z.object({ kind: z.enum(["ago", "at"]), ms: z.number() }).nullable(),
    }) satisfies z.ZodType<TaskLogOptions>,
    /**
     * The node from which the receiver must fetch the output; null if the receiver itself runs the
     * task.
     */
    node: z.string().nullable(),
  }),
  z.object({
    kind: z.literal("measure"),
    tasks: z.array(z.string()),
    /** The node that has the tasks; null if this is the receiver. */
    node: z.string().nullable(),
  }),
  z.object({
    kind: z.literal("events"),
    since: z.number(),
    isSwarmPast: z.boolean().default(false),
  }),
  z.object({
    kind: z.literal("backup"),
    secrets: z.object({ key: z.string(), salt: z.string() }).nullable(),
    timeoutMs: z.number(),
  }),
  z.object({ kind: z.literal("image-digest"), image: imageSchema }),
  z.object({ kind: z.literal("inspect"), question: questionSchema, node: z.string().nullable() }),
  z.object({ kind: z.literal("docker"), asked: z.unknown() }),
  SnapshotRequest,
  ...VaultRequest.options,
]);
type BulkRequest = z.infer<typeof BulkRequest>;

const LogLineShape = z.object({
  stream: z.enum(["stdout", "stderr"]),
  timeMs: z.number(),
  text: z.string(),
}) satisfies z.ZodType<LogLine>;

const TokenShape = z.object({ clusterId: z.string(), joinSecret: z.string() });

const VAULT_KINDS: ReadonlySet<string> = new Set(
  VaultRequest.options.map(({ shape }) => shape.kind.value),
);

const text = new TextEncoder();
const utf8 = new TextDecoder();

/** Whether a task ended without ever starting. Such a task has no output. */
function hasNeverStarted({ state, startedAt }: LoggedTask): boolean {
  return startedAt === null && (state === "rejected" || state === "stopped");
}

/** The parts of a node that the API works with. Tests provide a node in memory. */
export type LocalNode = Pick<
  NodeLoop,
  "node" | "request" | "watch" | "hasLeft" | "counts" | "diskWrites" | "overlay"
>;
type PeerStreams = Pick<Network, "self" | "isConnected" | "bulk" | "channel" | "counters">;
type TaskOutput = Pick<Engines, "logs" | "open" | "measure"> &
  Partial<Pick<Engines, "images" | "perform">>;
type SavedSnapshots = Pick<Disk, "findSnapshot" | "readSnapshot">;
type Secrets = Pick<Vault, "answer" | "login" | "open" | "seal">;

/**
 * Connects the API to its node. Requests go through the core, which forwards them to the manager.
 * Output, events and backups come as streams, directly from the node that has the data.
 */
export class ClusterBackend implements Backend {
  readonly registries: ImageResolver;
  readonly inspector: NodeInspector;
  /** Answers for the Docker API. Null while the node starts. */
  docker: { answerPeer(asked: unknown, signal: AbortSignal): Promise<Iterable<unknown>> } | null =
    null;
  readonly #local: LocalNode;
  readonly #network: PeerStreams;
  readonly #output: TaskOutput;
  readonly #snapshots: SavedSnapshots;
  readonly #vault: Secrets;
  readonly #paths: PeerPaths;
  readonly #channels: TaskChannels;
  readonly #meter: TaskMeter;

  constructor(
    local: LocalNode,
    network: PeerStreams,
    output: TaskOutput,
    snapshots: SavedSnapshots,
    vault: Secrets,
  ) {
    this.#local = local;
    this.#network = network;
    this.#output = output;
    this.#snapshots = snapshots;
    this.#vault = vault;
    this.registries = new ImageResolver({
      job: (name, timeoutMs) => readJob(local, name, timeoutMs),
      local,
      network,
      engines: output,
      vault,
      survey: (service, question, limitMs) => this.inspector.findImage(service, question, limitMs),
      ask: (peer, image, signal) => this.#bulk(peer, { kind: "image-digest", image }, signal),
    });
    this.#paths = new PeerPaths(local, network);
    this.inspector = new NodeInspector({
      self: network.self,
      local,
      engines: output,
      paths: this.#paths,
      job: (name, timeoutMs) => readJob(local, name, timeoutMs),
      send: (peer, node, question, signal) =>
        this.#bulk(peer, { kind: "inspect", question, node }, signal),
    });
    this.#channels = new TaskChannels(this.#paths, network, output);
    this.#meter = new TaskMeter(network.self, this.#paths, output, (peer, tasks, node, signal) =>
      this.#bulk(peer, { kind: "measure", tasks: [...tasks], node }, signal),
    );
  }

  async request(request: Request, timeoutMs: number): Promise<Response> {
    const response = await this.#local.request(request, timeoutMs);
    const isToken = request.kind === "read" && request.query.kind === "token";
    return isToken && response.kind === "ok"
      ? { ...response, body: tokenView(response.body) }
      : response;
  }

  seal(name: string, content: Uint8Array): Promise<string> {
    return this.#vault.seal(name, content);
  }

  get featureLevel(): number {
    return this.#local.node.featureLevel;
  }

  local(): LocalView {
    return this.#local.node.local();
  }

  counters(): Readonly<Record<string, number>> {
    const { replica, authority } = this.#local.node;
    return {
      ...this.#network.counters(),
      ...this.#local.counts,
      proposalsRefused: replica.proposalsRefused,
      termsRefused: replica.raft.termsRefused,
      messagesForbidden: authority.refused,
    };
  }

  histograms(): Readonly<Record<string, HistogramView>> {
    return { diskWrite: this.#local.diskWrites.view() };
  }

  async *logs(
    task: LoggedTask,
    options: TaskLogOptions,
    signal: AbortSignal,
  ): AsyncGenerator<LogLine> {
    if (task.node === null) return;
    if (hasNeverStarted(task)) {
      const why = task.message === "" ? "" : `: ${task.message}`;
      const message = `Task ${task.id} never started, so it has no output${why}`;
      throw new OrchError(fault("not-found", message, "", { task: task.id }));
    }
    if (task.node === this.#network.self) {
      yield* this.#output.logs(taskId(task.id), { ...options, signal });
      return;
    }
    const open = (peer: NodeId, onward: NodeId | null): AsyncGenerator =>
      this.#bulk(peer, { kind: "logs", task: task.id, options, node: onward }, signal);
    const what = `The output of ${task.id}`;
    for await (const line of this.#paths.read(nodeId(task.node), what, open, signal))
      yield LogLineShape.parse(line);
  }

  open(
    task: TaskView,
    request: ChannelRequest,
    input: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): AsyncIterable<Uint8Array> {
    return this.#channels.open(task, request, input, signal);
  }

  measure(tasks: readonly TaskView[]): Promise<readonly TaskStatsView[]> {
    return this.#meter.measure(tasks);
  }

  async *events(since: number, signal: AbortSignal, isSwarmPast = false): AsyncGenerator<FedEvent> {
    let last: EventView | null = null;
    while (!signal.aborted) {
      if (this.#local.hasLeft) throw new OrchError(leftFault());
      // One log entry may cause several events. After the stream breaks, the last entry is read
      // again, and those of its events that were already sent are skipped.
      const from: number = last === null ? since : last.index - 1;
      for await (const event of this.#eventsOnce(from, signal, isSwarmPast)) {
        if (event.index === last?.index && event.nth <= last.nth) continue;
        last = event;
        yield event;
      }
      if (isSwarmPast) return;
      await pause(RETRY_MS, signal);
    }
  }

  /**
   * Yields events from this node's own log, or from the manager if this node holds no log. Ends
   * when the connection to the manager breaks, or when this node's role in the cluster changes.
   * Throws OrchError `overloaded` if this node reads too many streams from the manager already,
   * because the client would otherwise wait for events that never come.
   */
  async *#eventsOnce(
    since: number,
    signal: AbortSignal,
    isSwarmPast: boolean,
  ): AsyncGenerator<FedEvent> {
    const { holdsLog, manager } = this.#local.node;
    const over = new AbortController();
    const check = setInterval(() => {
      if (this.#local.hasLeft || this.#local.node.holdsLog !== holdsLog) over.abort();
    }, CHECK_ROLE_MS);
    const either = AbortSignal.any([signal, over.signal]);
    try {
      if (holdsLog) {
        yield* this.#ownEvents(since, either, isSwarmPast);
      } else if (manager !== null) {
        const request: BulkRequest = { kind: "events", since, isSwarmPast };
        for await (const event of this.#bulk(manager, request, either))
          yield fedEventSchema.parse(event);
      }
    } catch (error) {
      const isTransient = error instanceof OrchError && error.fault.code !== "overloaded";
      if (!either.aborted && !isTransient) throw error;
    } finally {
      clearInterval(check);
    }
  }

  async *#ownEvents(
    since: number,
    signal: AbortSignal,
    isSwarmPast: boolean,
  ): AsyncGenerator<FedEvent> {
    const events = isSwarmPast
      ? this.#local.node.eventsSince(since).filter(({ swarm }) => swarm?.[0] !== undefined)
      : eventFeed(this.#local, since, signal);
    for await (const event of events) {
      const { swarm, isSwarmOnly } = event;
      yield { ...eventView(event, this.#local.node.replica.state), swarm, isSwarmOnly };
    }
  }

  async *backup(
    secrets: BackupSecrets | null,
    timeoutMs: number,
    signal: AbortSignal,
  ): AsyncGenerator<string> {
    const endMs = performance.now() + timeoutMs;
    for (let begun = false; ;) {
      const leftMs = Math.max(1, Math.ceil(endMs - performance.now()));
      try {
        for await (const line of this.#backupOnce(secrets, leftMs, signal)) {
          begun = true;
          yield line;
        }
        return;
      } catch (error) {
        const isTransient = error instanceof OrchError && ERRORS[error.fault.code].retryable;
        if (begun || signal.aborted || !isTransient || performance.now() >= endMs) throw error;
      }
      await pause(BACKUP_RETRY_MS, signal);
    }
  }

  async *#backupOnce(
    secrets: BackupSecrets | null,
    timeoutMs: number,
    signal: AbortSignal,
  ): AsyncGenerator<string> {
    const { manager } = this.#local.node;
    if (manager === null) throw noManager();
    if (manager === this.#network.self) {
      yield* this.#ownBackup(secrets, timeoutMs);
      return;
    }
    const request: BulkRequest = { kind: "backup", secrets, timeoutMs };
    const bytes = text.encode(JSON.stringify(request));
    for await (const line of this.#network.bulk(nodeId(manager), bytes, signal))
      yield utf8.decode(line);
  }

  /**
   * Yields a backup of this node's state. First does a linearizable read, so that the backup
   * contains every write that was confirmed before this call.
   */
  async *#ownBackup(secrets: BackupSecrets | null, timeoutMs: number): AsyncGenerator<string> {
    const read = { kind: "read", query: { kind: "cluster" }, stale: false } as const;
    const response = await this.#local.request(read, timeoutMs);
    if (response.kind === "refused") throw new OrchError(response.fault);
    const { replica } = this.#local.node;
    // Another node may have become the manager meanwhile and answered the read. If its answer is
    // newer than this node's state, the backup could miss confirmed writes.
    if (replica.raft.appliedIndex < response.index) throw noManager();
    const about = { index: replica.raft.appliedIndex, orchVersion: this.local().version };
    const sealed = secrets === null ? null : backupSecrets(replica.state, secrets, this.#vault);
    yield* backupText(replica.state.freeze(), about, sealed);
  }

  /** Sends a bulk request to another node, and yields the JSON values of its answer. */
  async *#bulk(node: string, request: BulkRequest, signal: AbortSignal): AsyncGenerator {
    const bytes = text.encode(JSON.stringify(request));
    // The network cuts long chunks into pieces, so one line may come in several of them.
    const lines = new LineDecoder();
    for await (const chunk of this.#network.bulk(nodeId(node), bytes, signal)) {
      yield* lines.add(chunk).map(parseJson);
    }
  }

  /** Answers the bulk request of another node, if that node may read the answer. */
  async *serve(from: NodeId, payload: Uint8Array, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const request = parseBulk(payload);
    if (request.kind === "snapshot") {
      if (!this.#local.node.authority.allows(from, { kind: "snapshot-request" })) {
        const message = `Node ${from} may not read snapshots, because it holds no log`;
        throw new OrchError(fault("forbidden", message, ""));
      }
      yield* serveSnapshot(this.#snapshots, request);
      return;
    }
    this.#paths.requireMember(from);
    if (isForVault(request)) {
      yield this.#vault.answer(from, request);
      return;
    }
    for await (const piece of this.#answerTo(request, signal)) {
      // Check this again for each piece, because the node may have been removed in the meantime.
      this.#paths.requireMember(from);
      yield piece;
    }
  }

  /** Answers another node that opens a channel to a task. */
  serveChannel(
    from: NodeId,
    request: Uint8Array,
    input: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): AsyncIterable<Uint8Array> {
    return this.#channels.serve(from, request, input, signal);
  }

  async *#answerTo(
    request: Exclude<BulkRequest, VaultRequest | { kind: "snapshot" }>,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    switch (request.kind) {
      case "backup":
        for await (const line of this.#ownBackup(request.secrets, request.timeoutMs))
          yield text.encode(line);
        return;
      case "docker":
        if (this.docker === null) throw noManager();
        yield* jsonLines(await this.docker.answerPeer(request.asked, signal));
        return;
      case "image-digest":
        yield* jsonLines([await this.registries.askRegistry(request.image)]);
        return;
      case "events":
        yield* jsonLines(this.#ownEvents(request.since, signal, request.isSwarmPast));
        return;
      case "logs":
        if (request.node !== null) yield* this.#relay(request.node, request, signal);
        else
          yield* jsonLines(this.#output.logs(taskId(request.task), { ...request.options, signal }));
        return;
      case "inspect":
        if (request.node !== null) yield* this.#relay(request.node, request, signal);
        else yield* jsonLines([await this.inspector.answer(request.question)]);
        return;
      case "measure":
        if (request.node !== null) yield* this.#relay(request.node, request, signal);
        else yield* jsonLines(await this.#meter.own(request.tasks));
        return;
    }
  }

  /** Passes on the answer of the node that runs a task. */
  #relay(
    node: string,
    request: Extract<BulkRequest, { kind: "logs" | "measure" | "inspect" }>,
    signal: AbortSignal,
  ): AsyncIterable<Uint8Array> {
    const bytes = text.encode(JSON.stringify({ ...request, node: null }));
    return this.#network.bulk(this.#paths.relayTo(node), bytes, signal);
  }
}

async function readJob(
  local: LocalNode,
  job: string,
  timeoutMs: number,
): Promise<{ readonly spec: JobSpec } | undefined> {
  if (local.node.holdsLog) return local.node.replica.state.jobs.get(job);
  const read = { kind: "read", query: { kind: "job-spec", job }, stale: false } as const;
  const response = await local.request(read, timeoutMs);
  return response.kind === "ok"
    ? z.object({ spec: jobSpecSchema }).parse(response.body)
    : undefined;
}

function isForVault(request: BulkRequest): request is VaultRequest {
  return VAULT_KINDS.has(request.kind);
}

async function* jsonLines(
  items: AsyncIterable<unknown> | Iterable<unknown>,
): AsyncGenerator<Uint8Array> {
  for await (const lines of joinedTexts(items, (item) => `${JSON.stringify(item)}\n`))
    yield Buffer.from(lines);
}

function noManager(): OrchError {
  const hint = "Try again. `orch cluster status` shows which voters are missing.";
  return new OrchError(fault("no-manager", "No manager answers", hint));
}

function parseBulk(payload: Uint8Array): BulkRequest {
  try {
    return BulkRequest.parse(parseJson(utf8.decode(payload)));
  } catch (error) {
    const hint = "Install the same version of orch on both nodes.";
    throw new OrchError(
      fault("invalid", "The other node does not know this kind of request", hint),
      error,
    );
  }
}

function tokenView(body: unknown): { token: string } {
  const { clusterId, joinSecret } = TokenShape.parse(body);
  const secret = new Uint8Array(Buffer.from(joinSecret, "base64url"));
  return { token: formatToken({ clusterId, secret }) };
}

/** Waits for `delayMs`, or until `signal` aborts. */
async function pause(delayMs: number, signal: AbortSignal): Promise<void> {
  await delay(delayMs, undefined, { signal }).catch(() => undefined);
}
