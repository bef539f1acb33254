import type Docker from "dockerode";
import { z } from "zod";
import { pollUntil } from "../../io/waits.ts";
import type { ChannelInput, ChannelOutput } from "../../lib/channel.ts";
import type { Fault } from "../../lib/errors.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import type { TaskId } from "../../state/ids.ts";
import type { DriverName } from "../../state/spec.ts";
import type {
  ChannelRequest,
  ContainerSpec,
  ContainerStatus,
  Driver,
  EngineStep,
  Findings,
  EngineVolumes,
  ListOutcome,
  LogLine,
  LogOptions,
  LogOrigin,
  StepOutcome,
  TaskUsage,
} from "../engine.ts";
import type { EngineAddress } from "./address.ts";
import { channelFault, openChannel } from "./channels.ts";
import { withTimeout, CALL_MS, connect, statusOf, textOf, unavailable } from "./client.ts";
import { dockerLogs, type LogSource, originOf, outputOf, tornEntries } from "./logs.ts";
import { EngineSettings } from "./engine-settings.ts";
import { Hooks } from "./hooks.ts";
import { listeningPorts } from "../listening-ports.ts";
import { hasProcess } from "./inner-port.ts";
import { Interruptions } from "./status/interruptions.ts";
import { despitePause } from "./status/paused-health.ts";
import { Recorder } from "./status/recorder.ts";
import { withContainerIds } from "./references.ts";
import { Names } from "./names.ts";
import { Networks } from "./networks.ts";
import { isNameTaken, PodmanChecks, requirePaths } from "./podman.ts";
import { requireKeys, requirePlatform } from "./podman-keys.ts";
import {
  createFolders,
  createLabelled,
  createMirrored,
  isOlder,
  requireMachine,
  requireNeeds,
} from "./needs.ts";
import type { Owner } from "../owner.ts";
import {
  createOptions,
  isBroken,
  isTransient,
  needsImage,
  notCreated,
  otherImageFrom,
  ownLabels,
  platformOf,
  refusal,
  SLOT_LABEL,
  statusFrom,
  volumesFrom,
  anonymousFrom,
} from "./spec.ts";
import { Images } from "./images/images.ts";
import { DockerStorage } from "./images/cleanup.ts";
import { measure } from "./usage.ts";
import { requireSoleWriter, withImageVolumes } from "./data/volumes.ts";
import { bareStatus } from "./status/last-statuses.ts";
import { Survey } from "./status/survey.ts";
import { watchContainers } from "./status/watch.ts";
import { swarmTaskName } from "../../state/tasks/swarm-identity.ts";
import { dockerVolumes } from "./data/volume-store.ts";
import { passes } from "./active-check.ts";
import { mayHavePaused } from "./status/own-pauses.ts";

const REMOVE_MS = 30_000;
/** The extra time that a stop may take after the task's stop grace is over. */
const STOP_EXTRA_MS = 20_000;
/**
 * The oldest API version that has everything that `createOptions` uses. Docker 19.03 and Podman 3
 * support it.
 */
const OLDEST_API = [1, 40] as const;

/** The container that a step affects: see `EngineStep`. */
interface Target {
  readonly task: TaskId;
  readonly isLeftover?: true;
}

export interface DockerDriverOptions extends Owner {
  readonly address: EngineAddress;
  /** Where the engine's events are recorded, also after this process has ended. */
  readonly recordFolder?: string;
}

/**
 * Runs tasks as containers of an engine with Docker's API, such as Docker or Podman. It finds
 * containers by their labels, so orch still recognises its own containers after a restart.
 */
export class DockerDriver implements Driver {
  readonly name: DriverName = "docker";
  readonly images: Images;
  readonly storage: DockerStorage;
  readonly volumes: EngineVolumes;
  readonly #options: DockerDriverOptions;
  readonly #client: Docker;
  readonly #networks: Networks;
  readonly #names: Names;
  readonly #settings: EngineSettings;
  readonly #checks: PodmanChecks;
  readonly #survey: Survey;
  readonly #recorder: Recorder | null;
  readonly #interruptions: Interruptions;
  readonly #closing = new AbortController();
  readonly #hooks: Hooks;
  /** The first process of each probed task. Young tasks are probed often; inspecting is slow. */
  readonly #pids = new Map<TaskId, number>();
  #listener: ((status: ContainerStatus) => void) | null = null;
  #watching: Promise<void> = Promise.resolve();

  /**
   * Creates the driver, which connects when it is first used. Throws OrchError `engine-unavailable`
   * if the certificates cannot be read.
   */
  constructor(options: DockerDriverOptions) {
    this.#options = options;
    this.#client = connect(options.address);
    this.storage = new DockerStorage(this.#client, options);
    this.images = new Images(this.#client, this.storage);
    this.volumes = dockerVolumes(this.#client);
    this.#networks = new Networks(this.#client, options);
    this.#names = new Names(this.#client, options);
    this.#hooks = new Hooks(this.#closing.signal, options.folder);
    this.#settings = new EngineSettings(this.#client);
    this.#checks = new PodmanChecks(this.#client, this.#closing.signal);
    const { address, recordFolder } = options;
    const isLocal = address.kind === "socket";
    const filters = { event: ["kill", "die"], label: ownLabels(options, null) };
    const recorder =
      isLocal && recordFolder ? new Recorder(recordFolder, address.path, filters) : null;
    this.#recorder = recorder;
    this.#interruptions = new Interruptions({ client: this.#client, isLocal, recorder });
    this.#survey = new Survey({
      client: this.#client,
      address,
      owner: options,
      interruptions: this.#interruptions,
      busy: () => void this.#record(),
      inspect: (containerId, task) => this.#inspect(containerId, task),
      tell: (status) => this.#listener?.(status),
    });
  }

  get address(): EngineAddress {
    return this.#options.address;
  }

  get problem(): string | null {
    return this.#survey.problem;
  }

  perform(step: EngineStep, done: (outcome: StepOutcome) => void): void {
    void this.#run(step).then(
      (findings) => done({ kind: "done", ...findings }),
      (error: unknown) => done({ kind: "failed", fault: this.#faultOf(step, error) }),
    );
  }

  list(done: (outcome: ListOutcome) => void): void {
    void this.#survey.list().then(
      (listed) => done({ kind: "listed", ...listed }),
      (error: unknown) => {
        done({
          kind: "failed",
          fault: unavailable(this.#options.address, "list containers", error),
        });
      },
    );
  }

  containerIdOf(task: TaskId): string | undefined {
    return this.#survey.ids.get(task) ?? this.#survey.unlistedIds.get(task);
  }

  /**
   * False only if the engine shows that the task's container does not run. If the engine does not
   * list the container, this call and later steps use `knownId`.
   */
  async mayRun(task: TaskId, knownId: string | undefined): Promise<boolean> {
    if (knownId !== undefined) this.#survey.ids.set(task, knownId);
    const listedId = await this.#lookUp(task).catch(() => undefined);
    const id = listedId ?? knownId;
    if (id === undefined) return listedId !== null;
    this.#survey.ids.set(task, id);
    return this.#inspect(id, task).then(
      (status) => status?.state === "running",
      () => true,
    );
  }

  watch(listener: (status: ContainerStatus) => void): void {
    const first = this.#listener === null;
    this.#listener = listener;
    if (!first || this.#closing.signal.aborted) return;
    // The node may have ended before it could do this.
    this.#networks.sweepSoon();
    this.#watching = watchContainers(
      this.#client,
      this.#options,
      { survey: this.#survey, interruptions: this.#interruptions, settings: this.#settings },
      this.#closing.signal,
    );
  }

  async *logs(task: TaskId, options: LogOptions): AsyncGenerator<LogLine, void, undefined> {
    try {
      const containerId = this.#survey.ids.get(task) ?? (await this.#lookUp(task));
      if (containerId === null) return;
      const container = this.#client.getContainer(containerId);
      const source: LogSource = {
        output: (request) => outputOf(container, request),
        torn: tornEntries(container),
        now: () => this.#dateMs(),
        startedAtMs: async () => {
          const status = await this.#inspect(containerId, task);
          return status === null ? null : (status.startedAtMs ?? 0);
        },
      };
      yield* dockerLogs(source, options);
    } catch (error) {
      if (statusOf(error) === 404) return;
      if (error instanceof OrchError) throw error;
      throw new OrchError(
        unavailable(this.#options.address, `read the output of ${task}`, error),
        error,
      );
    }
  }

  async logOrigin(task: TaskId): Promise<LogOrigin | null> {
    try {
      const containerId = this.#survey.ids.get(task) ?? (await this.#lookUp(task));
      return containerId === null ? null : await originOf(this.#client.getContainer(containerId));
    } catch (error) {
      if (statusOf(error) === 404) return null;
      throw new OrchError(unavailable(this.#options.address, `inspect ${task}`, error), error);
    }
  }

  async *open(
    task: TaskId,
    request: ChannelRequest,
    input: AsyncIterable<ChannelInput>,
    signal: AbortSignal,
  ): AsyncGenerator<ChannelOutput, void, undefined> {
    try {
      const containerId = this.#survey.ids.get(task) ?? (await this.#lookUp(task));
      if (containerId === null)
        throw new OrchError(fault("not-found", `Task ${task} has no container`, "", { task }));
      yield* openChannel(this.#client.getContainer(containerId), request, input, signal);
    } catch (error) {
      signal.throwIfAborted();
      throw channelFault(error);
    }
  }

  async measure(tasks: readonly TaskId[]): Promise<readonly TaskUsage[]> {
    const containers = tasks.flatMap((task) => {
      const id = this.#survey.ids.get(task);
      return id === undefined ? [] : { task, container: this.#client.getContainer(id) };
    });
    return measure(containers).catch((error: unknown) => {
      throw new OrchError(unavailable(this.#options.address, "measure containers", error), error);
    });
  }

  /** The engine's date, or this machine's date if the engine does not tell its own. */
  async #dateMs(): Promise<Millis> {
    const info: unknown = await withTimeout(CALL_MS, () => this.#client.info());
    const { SystemTime: text } = z.object({ SystemTime: z.string().optional() }).parse(info);
    const dateMs = Date.parse(text ?? "");
    return Number.isNaN(dateMs) ? Date.now() : dateMs;
  }

  async ping(): Promise<void> {
    try {
      const { ApiVersion: version } = await withTimeout(CALL_MS, () => this.#client.version());
      if (!isOlder(version, OLDEST_API)) return;
      throw new Error(
        `it has API version ${version}, but orch needs ${OLDEST_API.join(".")} or later`,
      );
    } catch (error) {
      throw new OrchError(unavailable(this.#options.address, "answer", error), error);
    }
  }

  async close(): Promise<void> {
    this.#listener = () => undefined;
    this.#closing.abort();
    await this.#watching;
    await this.#networks.close();
    const statuses = [...this.#survey.statuses.all().values()];
    // If the containers were never listed, some may run.
    const isIdle = this.#survey.isListed && statuses.every(({ state }) => state !== "running");
    if (isIdle) this.#recorder?.end();
  }

  async #record(): Promise<void> {
    if (!this.#closing.signal.aborted) await this.#recorder?.ensure();
  }

  async #run(step: EngineStep): Promise<Findings> {
    switch (step.kind) {
      case "create":
        await this.#create(step);
        break;
      case "start":
        await this.#names.settle(step.task, "start");
        await this.#start(step.task, step.isOnce === true);
        break;
      case "stop":
        await this.#stop(step, step.graceMs);
        await this.#names.settle(step.task, "stop");
        break;
      case "remove":
        await this.#remove(step);
        await this.#names.settle(step.task, "remove");
        break;
      case "probe": {
        const ports = await this.#probe(step.task);
        return ports === null ? {} : { ports };
      }
      case "test": {
        const id = this.#survey.ids.get(step.task) ?? (await this.#lookUp(step.task));
        if (id === null) return { hasPassed: false };
        const note = (execId: string): void =>
          void this.#survey.activeChecks.set(step.task, execId);
        return { hasPassed: await passes(this.#client.getContainer(id), step, note) };
      }
    }
    return {};
  }

  async #probe(task: TaskId): Promise<readonly number[] | null> {
    const id = this.#survey.ids.get(task) ?? (await this.#lookUp(task));
    if (id === null) return [];
    const pid = this.#pids.get(task) ?? 0;
    if (hasProcess({ id, pid })) return listeningPorts(pid);
    const { State } = await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.getContainer(id).inspect({ abortSignal }),
    );
    if (!State.Running) return [];
    this.#pids.set(task, State.Pid);
    return hasProcess({ id, pid: State.Pid }) ? listeningPorts(State.Pid) : null;
  }

  async #create(step: EngineStep & { kind: "create" }): Promise<void> {
    const { spec, pulling } = step;
    const { image } = spec;
    if (image === null) throw new OrchError(needsImage(spec));
    // A resumed task has its container, but Compose may have started the service since its stop.
    if (this.#survey.ids.has(spec.task))
      return requireSoleWriter(this.#client, spec, this.#options);
    await requireNeeds(this.#client, spec);
    if (spec.isCheck === true) {
      await requireMachine(this.storage, spec);
      const find = async (found: string): Promise<void> => {
        await withTimeout(CALL_MS, () => this.#client.getImage(found).inspect());
      };
      return this.images.use({ ...spec, image }, find, pulling);
    }
    await requireSoleWriter(this.#client, spec, this.#options);
    await createFolders(this.#options.address, spec);
    await requirePaths(this.#client, this.storage, spec);
    await createLabelled(this.#client, spec);
    const name = spec.swarm ? swarmTaskName(spec.swarm) : `${spec.slot}.${spec.task}`;
    const make = (as: string): Promise<void> =>
      this.images.use(
        { ...spec, image },
        (found) => this.#make({ ...spec, image: found }, step, as),
        pulling,
      );
    try {
      await make(name);
    } catch (error) {
      if (isNameTaken(error)) {
        // Another container already has the name. It may belong to another cluster on this engine.
        // Or an earlier create succeeded although it seemed to have failed.
        if ((await this.#lookUp(spec.task)) !== null) return;
        await make(`${name}.${this.#options.clusterId.slice(-8)}`);
      } else {
        throw error;
      }
    }
  }

  async #make(
    spec: ContainerSpec & { readonly image: string },
    { sources, attachment }: EngineStep & { kind: "create" },
    name: string,
  ): Promise<void> {
    await requirePlatform(this.#client, this.images, spec);
    const query = { name, ...platformOf(spec) };
    const joined = await withContainerIds(this.#client, this.#options, spec);
    const whole = await withImageVolumes(this.#client, { ...joined, image: spec.image });
    await createMirrored(whole);
    const options = createOptions(whole, this.#options, sources);
    await this.#hooks.prepare(spec, options.Labels);
    this.#names.note(spec.task, options.Labels);
    const finish = await this.#settings.finisher(spec, attachment);
    const id = await this.#checks.create(options, (body) =>
      this.#networks.createContainer(spec, query, body, attachment, finish),
    );
    await requireKeys(this.#client, id, spec);
    this.#survey.ids.set(spec.task, id);
    this.#survey.report(bareStatus(spec.task, "created"));
  }

  async #start(task: TaskId, isOnce: boolean): Promise<void> {
    await this.#record();
    const isThere = await this.#withContainer({ task }, async (container) => {
      const start = (abortSignal: AbortSignal): Promise<unknown> =>
        this.#networks.startContainer(task, () => container.start({ abortSignal }));
      const before = this.#survey.statuses.get(task);
      const isDue = !isOnce || (await this.#inspect(container.id, task))?.state !== "exited";
      const isNew = isDue && (await this.#ignoring(304, start, CALL_MS * 4));
      if (isNew) void this.#hooks.afterStart(task, container);
      await this.#survey.started(container.id, task, before);
    }).catch((error: unknown) => {
      if (isBroken(textOf(error))) return false;
      throw error;
    });
    if (!isThere) {
      // The container may still exist, without one of its networks or layers. It can never start,
      // so it makes way for a new one.
      await this.#remove({ task });
      throw new OrchError(notCreated(task));
    }
  }

  async #stop(target: Target, graceMs: number): Promise<void> {
    await this.#withContainer(target, async (container) => {
      // A paused container can run no hook, and Podman refuses to stop it.
      if (this.#survey.pauses.get(target.task) === "pause")
        await withTimeout<unknown>(CALL_MS, () => container.unpause()).catch(() => undefined);
      // The engine accepts only whole seconds. It completes the stop even if orch dies.
      const t = Math.ceil((await this.#hooks.beforeStop(target.task, container, graceMs)) / 1000);
      const stop = (abortSignal: AbortSignal): Promise<unknown> =>
        container.stop({ t, abortSignal });
      await this.#ignoring(304, stop, graceMs + STOP_EXTRA_MS);
    });
  }

  async #remove(target: Target): Promise<void> {
    const { task } = target;
    if (!target.isLeftover) this.#networks.forget(task);
    await this.#hooks.forget(task);
    await this.#withContainer(target, async (container) => {
      const remove = (abortSignal: AbortSignal): Promise<unknown> =>
        container.remove({ force: true, v: true, abortSignal });
      // Status 409 means that the engine is already removing the container.
      const isRemoved = await this.#ignoring(409, remove, REMOVE_MS);
      if (isRemoved) this.#survey.ids.delete(task);
      else await this.#untilGone(task);
    });
    this.#survey.unlistedIds.delete(task);
    this.#pids.delete(task);
    this.#networks.sweepSoon();
  }

  async #untilGone(task: TaskId): Promise<void> {
    if (!(await pollUntil(async () => (await this.#lookUp(task)) === null, REMOVE_MS, 100)))
      throw new Error(`the container of task ${task} is still being removed`);
  }

  /**
   * Calls `use` with the task's container. Returns false if there is none. The container's id is
   * usually known. Otherwise the engine must search all its containers for it, which takes seconds
   * if many tasks stop at the same time.
   */
  async #withContainer(
    { task, isLeftover }: Target,
    use: (container: Docker.Container) => Promise<void>,
  ): Promise<boolean> {
    const known = (isLeftover ? this.#survey.otherIds : this.#survey.ids).get(task);
    if (known !== undefined && (await this.#isUsed(known, use))) return true;
    if (isLeftover) return false;
    const found = (await this.#lookUp(task)) ?? this.#survey.unlistedIds.get(task);
    if (found !== undefined && (await this.#isUsed(found, use))) return true;
    this.#survey.unlistedIds.delete(task);
    return false;
  }

  /** Calls `use` with a container. Returns false if the container does not exist. */
  async #isUsed(id: string, use: (container: Docker.Container) => Promise<void>): Promise<boolean> {
    try {
      await use(this.#client.getContainer(id));
      return true;
    } catch (error) {
      if (statusOf(error) === 404) return false;
      throw error;
    }
  }

  /**
   * Makes a call, and returns whether it succeeded. Returns false if the engine answers `status`.
   */
  async #ignoring(
    status: number,
    call: (signal: AbortSignal) => Promise<unknown>,
    ms: number,
  ): Promise<boolean> {
    try {
      await withTimeout(ms, call);
      return true;
    } catch (error) {
      if (statusOf(error) !== status) throw error;
      return false;
    }
  }

  /** Asks the engine for the id of the task's container. Returns null if there is none. */
  async #lookUp(task: TaskId): Promise<string | null> {
    const filters = { label: ownLabels(this.#options, task) };
    const found = await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listContainers({ all: true, filters, abortSignal }),
    );
    const id = found[0]?.Id ?? null;
    if (id === null) this.#survey.ids.delete(task);
    else this.#survey.ids.set(task, id);
    return id;
  }

  async #inspect(containerId: string, task: TaskId): Promise<ContainerStatus | null> {
    try {
      const container = this.#client.getContainer(containerId);
      const askedAtMs = Date.now();
      const { Mounts, State, Config, HostConfig, Image } = await withTimeout(
        CALL_MS,
        (abortSignal) => container.inspect({ abortSignal }),
      );
      this.#hooks.note(task, Config.Labels);
      this.#names.note(task, Config.Labels);
      this.#interruptions.noteSignal(containerId, Reflect.get(Config, "StopSignal"));
      const slot = Config.Labels?.[SLOT_LABEL];
      const last = this.#survey.statuses.get(task);
      const isPaused =
        State.Paused && (last?.isPaused ?? !mayHavePaused(this.#options.recordFolder, askedAtMs));
      const status: ContainerStatus = {
        ...statusFrom(task, State),
        ...(isPaused && { isPaused }),
        ...(slot !== undefined && { slot }),
        ...volumesFrom(Mounts),
        ...otherImageFrom(Config.Labels, Image),
        ...anonymousFrom(Config.Labels, Mounts, HostConfig),
      };
      if (status.health !== null)
        this.#checks.follow(containerId, () => this.#survey.refresh(containerId, task));
      const checked = despitePause(status, { State, Config }, last);
      return this.#hooks.explained(await this.#interruptions.judge(containerId, checked));
    } catch (error) {
      if (statusOf(error) === 404) return null;
      throw error;
    }
  }

  #faultOf(step: EngineStep, error: unknown): Fault {
    if (error instanceof OrchError) return error.fault;
    const task = step.kind === "create" ? step.spec.task : step.task;
    const whose = step.kind === "create" ? step.spec.slot : `task ${task}`;
    const what = `${step.kind} the container of ${whose}`;
    const text = textOf(error);
    if (isTransient(statusOf(error), text)) return unavailable(this.#options.address, what, error);
    return refusal(`Cannot ${what}`, text, task);
  }
}
