import { join } from "node:path";
import { assert } from "../lib/assert.ts";
import type { ChannelInput, ChannelOutput } from "../lib/channel.ts";
import { fault, OrchError } from "../lib/errors.ts";
import { type EngineAddress, engineAddresses } from "./docker/address.ts";
import { askEngines, type EnginePresence } from "./docker/presence.ts";
import type {
  ChannelRequest,
  ContainerStatus,
  Driver,
  EngineStep,
  ListOutcome,
  LogLine,
  LogOptions,
  LogOrigin,
  OtherContainer,
  StepOutcome,
  TaskUsage,
} from "./engine.ts";
import type { Owner } from "./owner.ts";
import { MemoryDriver } from "./memory/driver.ts";
import { memoryMachine } from "./memory/engine.ts";
import { PROCESS_LOG_BOUND, ProcessDriver } from "./process/driver.ts";
import type { TaskId } from "../state/ids.ts";
import type { DriverName } from "../state/spec.ts";
import { existsSync } from "node:fs";

/** How long an engine may take to answer when the node starts. */
const FIND_MS = 2_000;

/**
 * Combines the drivers of this node. Tasks with an image run in Docker, and tasks without an image
 * run as processes.
 */
export class Engines {
  readonly #clusterId: string;
  readonly #drivers: Map<DriverName, Driver & { readonly address?: EngineAddress }>;
  /** For each task, the driver that has its container. */
  readonly #owners: Map<TaskId, Driver> = new Map();
  /** The drivers' answers so far, for each list that still waits for another driver. */
  readonly #openLists: Set<Map<Driver, Map<TaskId, ContainerStatus>>> = new Set();
  #listener: ((status: ContainerStatus) => void) | null = null;

  constructor(clusterId: string, drivers: readonly Driver[]) {
    this.#clusterId = clusterId;
    this.#drivers = new Map(drivers.map((driver) => [driver.name, driver]));
  }

  perform(step: EngineStep, done: (outcome: StepOutcome) => void): void {
    const driver =
      step.kind === "create" ? this.#driverFor(step.spec.image) : this.#owner(step.task);
    if (driver === undefined) {
      // A list may have left the container out, so any driver may have it.
      if (step.kind === "stop") return performOnAll([...this.#drivers.values()], step, done);
      done(step.kind === "create" || step.kind === "start" ? refusal() : { kind: "done" });
      return;
    }
    if (step.kind === "create") this.#owners.set(step.spec.task, driver);
    driver.perform(step, (outcome) => {
      // If the removal has failed, the worker repeats it.
      if (step.kind === "remove" && outcome.kind === "done") this.#owners.delete(step.task);
      done(outcome);
    });
  }

  #driverFor(image: string | null): Driver | undefined {
    const memory = this.#drivers.get("memory");
    return memory ?? this.#drivers.get(image === null ? "process" : "docker");
  }

  #owner(task: TaskId): Driver | undefined {
    return this.#owners.get(task);
  }

  /**
   * Lists the containers of all drivers. It fails if one driver fails. Otherwise the worker would
   * assume that the missing containers were removed.
   */
  list(done: (outcome: ListOutcome) => void): void {
    const answers = new Map<Driver, Map<TaskId, ContainerStatus>>();
    const others: OtherContainer[] = [];
    let waiting = this.#drivers.size;
    let failure: ListOutcome | null = null;
    if (waiting === 0) return done({ kind: "listed", statuses: [], others });
    this.#openLists.add(answers);
    for (const driver of this.#drivers.values()) {
      driver.list((outcome) => {
        if (outcome.kind === "failed") failure = outcome;
        else {
          answers.set(driver, new Map(outcome.statuses.map((status) => [status.task, status])));
          others.push(...outcome.others);
          for (const { status, owner } of outcome.others) {
            // The tasks of another cluster may have the same ids.
            if (owner.clusterId === this.#clusterId) this.#owners.set(status.task, driver);
          }
          for (const { task } of outcome.statuses) this.#owners.set(task, driver);
        }
        waiting -= 1;
        if (waiting > 0) return;
        this.#openLists.delete(answers);
        const statuses = new Map([...answers.values()].flatMap((answer) => [...answer]));
        done(failure ?? { kind: "listed", statuses: [...statuses.values()], others });
      });
    }
  }

  watch(listener: (status: ContainerStatus) => void): void {
    this.#listener = listener;
    for (const driver of this.#drivers.values()) this.#watch(driver, listener);
  }

  #watch(driver: Driver, listener: (status: ContainerStatus) => void): void {
    driver.watch((status) => {
      // Otherwise the list would undo this event, and no driver tells a change twice.
      for (const answers of this.#openLists) answers.get(driver)?.set(status.task, status);
      listener(status);
    });
  }

  /** Undefined if the node has no driver for Docker. */
  get images(): Driver["images"] {
    return this.#drivers.get("docker")?.images;
  }

  /** Why this driver cannot tell now which containers run. Null if it can, or does not exist. */
  problemOf(name: DriverName): string | null {
    return this.#drivers.get(name)?.problem ?? null;
  }

  has(name: DriverName): boolean {
    return this.#drivers.has(name);
  }

  get storage(): Driver["storage"] {
    return this.#drivers.get("docker")?.storage;
  }

  containerIdOf(task: TaskId): string | undefined {
    return this.#drivers.get("docker")?.containerIdOf?.(task);
  }

  /** Null if the node has no driver for Docker. */
  get dockerAddress(): EngineAddress | null {
    return this.#drivers.get("docker")?.address ?? null;
  }

  get volumes(): Driver["volumes"] {
    return this.#drivers.get("docker")?.volumes;
  }

  /** Adds a driver whose engine has appeared only now. */
  add(driver: Driver): void {
    assert(!this.has(driver.name), "a node has one driver of each kind");
    this.#drivers.set(driver.name, driver);
    if (this.#listener !== null) this.#watch(driver, this.#listener);
  }

  logs(task: TaskId, options: LogOptions): AsyncIterable<LogLine> {
    const driver = this.#owners.get(task);
    if (driver !== undefined) return driver.logs(task, options);
    const reason = `This node no longer has the output of task ${task}`;
    throw new OrchError(fault("not-found", reason, ""));
  }

  logOrigin(task: TaskId): Promise<LogOrigin | null> {
    return this.#owners.get(task)?.logOrigin(task) ?? Promise.resolve(null);
  }

  /** The tasks that may have a container on this node. */
  get tasks(): readonly TaskId[] {
    return [...this.#owners.keys()];
  }

  /** Opens a channel to a task: see `Driver.open`. */
  open(
    task: TaskId,
    request: ChannelRequest,
    input: AsyncIterable<ChannelInput>,
    signal: AbortSignal,
  ): AsyncIterable<ChannelOutput> {
    const driver = this.#owners.get(task);
    if (driver !== undefined) return driver.open(task, request, input, signal);
    const reason = `Task ${task} does not run on this node any longer`;
    throw new OrchError(fault("not-found", reason, "", { task }));
  }

  /** Measures the tasks that run on this node: see `Driver.measure`. */
  async measure(tasks: readonly TaskId[]): Promise<readonly TaskUsage[]> {
    const measured = [...this.#drivers.values()].map((driver) =>
      driver.measure(tasks.filter((task) => this.#owners.get(task) === driver)),
    );
    return (await Promise.all(measured)).flat();
  }

  async close(): Promise<void> {
    await Promise.all([...this.#drivers.values()].map((driver) => driver.close()));
  }
}

/** Gives the step to one driver after the other, until one fails. */
function performOnAll(
  [first, ...rest]: readonly Driver[],
  step: EngineStep,
  done: (outcome: StepOutcome) => void,
): void {
  if (first === undefined) return done({ kind: "done" });
  first.perform(step, (outcome) =>
    outcome.kind === "done" ? performOnAll(rest, step, done) : done(outcome),
  );
}

function refusal(): StepOutcome {
  const reason = "This node has no driver for the task";
  const hint = "Start a Docker engine on the node, then restart orch there.";
  return { kind: "failed", fault: fault("engine-refused", reason, hint) };
}

export interface EngineChoice {
  /** The drivers that work now. */
  readonly names: readonly DriverName[];
  /** A line for the node's log that says which runtimes were found. */
  readonly summary: string;
  /** Whether a Docker engine answers now. Null if the node must not use Docker. */
  readonly docker: EnginePresence | null;
  /** Where the Docker engine should listen. Null if the node has no driver for Docker yet. */
  readonly address: EngineAddress | null;
  /** Connects the drivers. They store the owner with every container. */
  open(owner: Owner): Engines;
}

/**
 * Returns the folder in which the drivers keep their files. It is part of the node's data folder.
 */
export function runtimeFolder(dataDir: string): string {
  return join(dataDir, "runtime");
}

/**
 * Finds the drivers that work on this machine. If `wanted` is not null, uses only that driver.
 * `hasImages` says whether the node has tasks that need Docker.
 */
export async function findEngines(
  wanted: DriverName | null,
  dataDir: string,
  hasImages: boolean,
): Promise<EngineChoice> {
  if (wanted === "memory") {
    return {
      // It stands in for the other drivers. No service can ask for it by name.
      names: ["docker", "process", "memory"],
      summary: "memory driver: tasks are only simulated",
      docker: null,
      address: null,
      open: (owner) => new Engines(owner.clusterId, [new MemoryDriver(memoryMachine(), owner)]),
    };
  }
  const docker = wanted === "process" ? null : await findEngine();
  const address = docker === null ? null : addressOf(docker, wanted === "docker" || hasImages);
  const driver = address === null ? null : await dockerDriver(address);
  const processes = wanted !== "docker";
  const open = (owner: Owner): Engines => {
    const drivers: Driver[] = [];
    if (driver !== null) drivers.push(driver(owner));
    if (processes) {
      const folder = runtimeFolder(dataDir);
      drivers.push(new ProcessDriver({ dataDir: folder, logBound: PROCESS_LOG_BOUND, owner }));
    }
    return new Engines(owner.clusterId, drivers);
  };
  const about = [
    ...(docker === null ? [] : [describePresence(docker)]),
    ...(processes ? ["tasks without an image run as plain processes without isolation"] : []),
  ];
  const names = workingDrivers(docker, processes);
  return { names, summary: about.join("; "), docker, address, open };
}

/** The drivers that work on a node, given the presence of its Docker engine. */
export function workingDrivers(
  docker: EnginePresence | null,
  hasProcesses: boolean,
): readonly DriverName[] {
  return [
    ...(docker?.kind === "there" ? ["docker" as const] : []),
    ...(hasProcesses ? ["process" as const] : []),
  ];
}

export function describePresence(docker: EnginePresence): string {
  return docker.kind === "there"
    ? "Docker engine found"
    : `no Docker engine answers: ${docker.reason}`;
}

/** Returns a function that connects a driver to the engine at this address. */
export async function dockerDriver(address: EngineAddress): Promise<(owner: Owner) => Driver> {
  // The Docker client is large, so it is loaded only if there may be an engine.
  const { DockerDriver } = await import("./docker/driver.ts");
  return (owner) =>
    new DockerDriver({ address, recordFolder: runtimeFolder(owner.folder), ...owner });
}

async function findEngine(): Promise<EnginePresence> {
  return askEngines(engineAddresses(process.env), FIND_MS);
}

/**
 * Returns where the engine listens, or will probably listen when it starts. If no engine answers
 * and none is `needed`, returns null. Any existing socket is then probably left over, and waiting
 * for its engine would delay all tasks.
 */
function addressOf(docker: EnginePresence, needed: boolean): EngineAddress | null {
  if (docker.kind === "there") return docker.address;
  if (!needed) return null;
  const known = engineAddresses(process.env);
  const there = known.find((address) => address.kind === "tcp" || existsSync(address.path));
  return there ?? known[0] ?? null;
}
