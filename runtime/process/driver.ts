import { rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { pause } from "../../io/waits.ts";
import type { ChannelInput, ChannelOutput } from "../../lib/channel.ts";
import { fault, type Fault, messageOf, OrchError } from "../../lib/errors.ts";
import { every } from "../pulse.ts";
import type { TaskId } from "../../state/ids.ts";
import type { DriverName } from "../../state/spec.ts";
import type {
  ChannelRequest,
  ContainerSpec,
  ContainerStatus,
  Driver,
  EngineStep,
  Findings,
  Health,
  ListOutcome,
  LogLine,
  LogOptions,
  LogOrigin,
  StepOutcome,
  TaskUsage,
} from "../engine.ts";
import type { Owner } from "../owner.ts";
import { openChannel } from "./channels.ts";
import { limitTask, releaseLimits } from "./cgroup.ts";
import { settleExit } from "./exit.ts";
import type { StoredTask } from "./files.ts";
import { refuseTakenPorts } from "./host-ports.ts";
import { storedTaskOf, readHealth, readTask, readTasks, writeHealth, writeTask } from "./files.ts";
import { readBegunAtMs, writeBegun } from "./files.ts";
import { completeCheck } from "../health-check.ts";
import { checkOnce, followHealth } from "./health.ts";
import { describeOther, endOther, findOthers, type OtherTask } from "./others.ts";
import { argvOf, asUser, launchOf, refusalOf, surroundingsOf } from "./launch.ts";
import { readRun } from "./run.ts";
import type { LogBound } from "./logs.ts";
import { TaskLogs, MAINTAIN_MS } from "./logs.ts";
import type { GroupLeader } from "./shim.ts";
import { isAlive, signalGroup, startShim } from "./shim.ts";
import { listeningPorts } from "../listening-ports.ts";
import { usageOfGroups } from "./usage.ts";
import { copyFiles, removeCopies } from "./user.ts";

/**
 * This driver runs tasks as processes, each in its own process group. They keep running if orch
 * dies. The next driver with the same folder adopts them. If some have ended in the meantime, it
 * finds out their exit codes.
 *
 * The tasks are not isolated. They run as `user` or as orch, with the machine's file system and
 * network, and can leave their process group with setsid. CPU and memory limits need writable
 * control groups (see cgroup.ts). On systems without /proc, such as macOS, a process is identified
 * only by its pid, so after a reboot another process may be mistaken for the task.
 */

export interface ProcessDriverOptions {
  /** Each task has a folder in `<dataDir>/tasks`. Only one driver may use `dataDir` at a time. */
  readonly dataDir: string;
  readonly logBound: LogBound;
  readonly owner: Owner;
}

/** How much output is kept for each task. The limits are the same as for the Docker driver. */
export const PROCESS_LOG_BOUND: LogBound = { maxBytes: 10 * 1024 * 1024, files: 3 };

/**
 * How often to check whether adopted processes still run. They are not children of this process, so
 * the system does not report their end.
 */
const ADOPTED_MS = 200;
/**
 * How long to wait until a killed process group has ended. A process that waits for a broken disk
 * may never end.
 */
const KILL_MS = 10_000;

interface ProcessTask {
  readonly folder: string;
  /**
   * Null if the file on disk is damaged. The task can then be listed, stopped and removed, but not
   * started.
   */
  readonly spec: StoredTask | null;
  readonly logs: TaskLogs;
  run: number;
  /** Null if the task has never run. */
  leader: GroupLeader | null;
  /**
   * Whether an earlier process of the node started the task. If so, the driver must check regularly
   * whether the task still runs.
   */
  adopted: boolean;
  status: ContainerStatus;
  readonly waiters: Set<() => void>;
  /** Ends the health checks of the current run. Null if there are none. */
  checks: AbortController | null;
}

export class ProcessDriver implements Driver {
  readonly name: DriverName = "process";
  readonly #options: ProcessDriverOptions;
  readonly #tasks = new Map<TaskId, ProcessTask>();
  /** The running tasks of other nodes of the cluster on this machine, as last listed. */
  readonly #others = new Map<TaskId, OtherTask>();
  readonly #stopTimers: (() => void)[];
  #listener: (status: ContainerStatus) => void = () => undefined;
  #isMaintaining = false;
  #closed = false;

  /**
   * Adopts the tasks in the folder. Throws OrchError `data-unwritable` if the folder cannot be
   * used.
   */
  constructor(options: ProcessDriverOptions) {
    // The path must be absolute, because the shim runs in another working directory.
    this.#options = { ...options, dataDir: resolve(options.dataDir) };
    try {
      for (const id of readTasks(this.#tasksFolder())) this.#tasks.set(id, this.#adopt(id));
    } catch (error) {
      const folder = this.#tasksFolder();
      throw new OrchError(
        fault(
          "data-unwritable",
          `Cannot use the folder ${folder}: ${messageOf(error)}`,
          "Make the folder writable for the user that runs orch.",
        ),
        error,
      );
    }
    this.#stopTimers = [
      every(ADOPTED_MS, () => this.#look()),
      every(MAINTAIN_MS, () => void this.#maintainLogs()),
    ];
  }

  perform(step: EngineStep, done: (outcome: StepOutcome) => void): void {
    void this.#run(step).then(
      (findings) => done({ kind: "done", ...findings }),
      (error: unknown) => done({ kind: "failed", fault: stepFault(step, error) }),
    );
  }

  list(done: (outcome: ListOutcome) => void): void {
    const { owner } = this.#options;
    void findOthers(owner).then((found) => {
      this.#others.clear();
      for (const other of found)
        if (other.owner.clusterId === owner.clusterId) this.#others.set(other.task, other);
      this.#look();
      const statuses = [...this.#tasks.values()].map((task) => task.status);
      done({
        kind: "listed",
        statuses,
        others: found.map((other) => describeOther(other, this.#tasksFolder())),
      });
    });
  }

  watch(listener: (status: ContainerStatus) => void): void {
    this.#listener = listener;
  }

  async *logs(id: TaskId, options: LogOptions): AsyncGenerator<LogLine, void, undefined> {
    const task = this.#tasks.get(id);
    if (task === undefined) return;
    await task.logs.maintain();
    yield* task.logs.read(options, () => {
      if (this.#closed || this.#tasks.get(id) !== task) return "gone";
      return task.status.state === "running" ? "running" : "ended";
    });
  }

  logOrigin(id: TaskId): Promise<LogOrigin | null> {
    const task = this.#tasks.get(id);
    if (task === undefined || task.spec === null) return Promise.resolve(null);
    const { slot } = task.spec;
    const { startedAtMs } = task.status;
    return Promise.resolve({
      slot,
      container: "process",
      startedAtMs,
      mayBeRotated: task.logs.mayBeRotated,
    });
  }

  async *open(
    id: TaskId,
    request: ChannelRequest,
    input: AsyncIterable<ChannelInput>,
    signal: AbortSignal,
  ): AsyncGenerator<ChannelOutput, void, undefined> {
    const task = this.#tasks.get(id);
    if (task === undefined || task.spec === null || !this.#runs(task))
      throw new OrchError(
        fault("engine-refused", `Task ${id} is not running now`, "", { task: id }),
      );
    const { folder, spec } = task;
    const over = new AbortController();
    const end = (): void => over.abort();
    task.waiters.add(end);
    try {
      const { procs } = limitTask(folder, spec.limits);
      yield* openChannel({ id, folder, spec, procs, ended: over.signal }, request, input, signal);
    } finally {
      task.waiters.delete(end);
    }
  }

  measure(tasks: readonly TaskId[]): Promise<readonly TaskUsage[]> {
    const groups = tasks.flatMap((id) => {
      const task = this.#tasks.get(id);
      if (task === undefined || task.leader === null || !this.#runs(task)) return [];
      return { task: id, pid: task.leader.pid, memoryMib: task.spec?.limits.memoryMib ?? null };
    });
    return Promise.resolve(usageOfGroups(groups));
  }

  /** Always succeeds, because the operating system is the engine. */
  ping(): Promise<void> {
    return Promise.resolve();
  }

  close(): Promise<void> {
    this.#closed = true;
    this.#listener = () => undefined;
    for (const stop of this.#stopTimers) stop();
    for (const task of this.#tasks.values()) task.checks?.abort();
    return Promise.resolve();
  }

  async #run(step: EngineStep): Promise<Findings> {
    switch (step.kind) {
      case "create":
        this.#create(step.spec, step.sources ?? []);
        break;
      case "start":
        await this.#start(step.task, step.isOnce === true);
        break;
      case "stop":
        if (step.isLeftover) await this.#endOther(step.task, step.graceMs);
        else await this.#stop(step.task, step.graceMs);
        break;
      case "remove":
        if (step.isLeftover) await this.#endOther(step.task, 0);
        else await this.#remove(step.task);
        break;
      case "probe": {
        const task = this.#tasks.get(step.task);
        const ports = task?.leader && this.#runs(task) ? await listeningPorts(task.leader.pid) : [];
        return ports === null ? {} : { ports };
      }
      case "test":
        return { hasPassed: await this.#passes(step) };
    }
    return {};
  }

  async #passes({
    task: id,
    argv: words,
    timeoutMs,
  }: EngineStep & { kind: "test" }): Promise<boolean> {
    const task = this.#tasks.get(id);
    if (!task?.spec || !this.#runs(task)) return false;
    const { cwd, environment: variables } = surroundingsOf(task.spec, task.folder);
    const { argv, environment } = asUser(task.spec, words, variables);
    return (await checkOnce({ check: { argv, timeoutMs }, cwd, environment })) === null;
  }

  #create(spec: ContainerSpec, sources: readonly string[]): void {
    if (this.#tasks.has(spec.task)) return;
    const refusal = refusalOf(spec);
    if (refusal !== null) throw new OrchError(refusal);
    const folder = this.#folder(spec.task);
    const stored = storedTaskOf(spec, argvOf(spec), folder, sources);
    writeTask(folder, stored);
    this.#tasks.set(spec.task, this.#fresh(spec.task, folder, stored));
  }

  async #start(id: TaskId, isOnce: boolean): Promise<void> {
    const task = this.#tasks.get(id);
    // A loss of power may have cut the spec short. Once the task is gone, it is created anew.
    if (task?.spec === null) await this.#remove(id);
    if (task === undefined || task.spec === null) throw new OrchError(notCreated(id));
    // An earlier start may have worked, although the driver gave up waiting for it.
    if (isOnce && task.leader === null && this.#adoptRun(task)) this.#listener(task.status);
    this.#settleIfDead(task);
    if (task.status.state === "running" || (isOnce && task.status.state === "exited")) return;
    await refuseTakenPorts(task.spec.slot, task.spec.ports);
    const launch = launchOf(task.spec, task.folder);
    // This happens at each start, because a reboot deletes the copies.
    if (task.spec.account !== null) await copyFiles(task.folder, task.spec.account);
    // A short run may have ended between two rounds, and its lines would get this run's time.
    await task.logs.maintain();
    const run = task.run + 1;
    const { procs, problem } = limitTask(task.folder, task.spec.limits);
    const { stopGraceMs } = task.spec;
    const { owner } = this.#options;
    const shim = { folder: task.folder, run, procs, owner, stopGraceMs };
    if (isOnce) await writeBegun(task.folder);
    const child = await startShim({ ...shim, ...launch });
    const record = readRun(task.folder);
    if (record === null || record.run !== run) throw new OrchError(notStarted(task.folder));
    Object.assign(task, { run, leader: record.leader, adopted: false });
    this.#tell(task, {
      state: "running",
      slot: task.spec.slot,
      exitCode: null,
      message: problem,
      health: completeCheck(task.spec.health) === null ? null : "starting",
      startedAtMs: record.startedAtMs,
      finishedAtMs: null,
    });
    this.#check(task);
    if (child.exitCode !== null || child.signalCode !== null) this.#settle(task, run);
    else child.once("exit", () => this.#settle(task, run));
  }

  /** Begins the health checks of a task that runs, if it has any. */
  #check(task: ProcessTask): void {
    const { spec, folder, run } = task;
    const { health, startedAtMs } = task.status;
    const check = completeCheck(spec?.health ?? null);
    if (spec === null || check === null || health === null || startedAtMs === null) return;
    const { cwd, environment: variables } = surroundingsOf(spec, folder);
    const { argv, environment } = asUser(spec, check.argv, variables);
    const checks = new AbortController();
    task.checks = checks;
    const usual = task.status.message;
    const tell = (next: Health, failure: string | null): void => {
      if (task.run !== run || task.status.state !== "running") return;
      tryWriteHealth(folder, run, next);
      const message = next === "unhealthy" ? (failure ?? "") : usual;
      const failed = next === "healthy" && failure !== null && { failedCheck: failure };
      this.#tell(task, { health: next, message, ...failed });
    };
    const own = { ...check, argv };
    void followHealth({ check: own, cwd, environment, startedAtMs, health }, tell, checks.signal);
  }

  async #stop(id: TaskId, graceMs: number): Promise<void> {
    const task = this.#tasks.get(id);
    if (task === undefined || !this.#runs(task)) return;
    if (task.leader !== null) signalGroup(task.leader, "SIGTERM");
    if (!(await this.#ends(task, graceMs))) await this.#kill(task);
  }

  async #remove(id: TaskId): Promise<void> {
    const task = this.#tasks.get(id);
    if (task === undefined) return;
    if (this.#runs(task)) await this.#kill(task);
    if (task.spec?.account !== null) removeCopies(task.folder);
    // Retry, because a dying process may still write a file while the folder is being deleted.
    rmSync(task.folder, { recursive: true, force: true, maxRetries: 5, retryDelay: 20 });
    releaseLimits(task.folder);
    this.#tasks.delete(id);
    this.#tell(task, { state: "gone", exitCode: null, message: "" });
  }

  /** Ends a task of another node, if it runs. The files of that node stay as they are. */
  async #endOther(id: TaskId, graceMs: number): Promise<void> {
    const other = this.#others.get(id);
    if (other === undefined) return;
    if (!(await endOther(other, graceMs, KILL_MS))) throw new OrchError(stillRunning(id, KILL_MS));
    this.#others.delete(id);
  }

  async #kill(task: ProcessTask): Promise<void> {
    if (task.leader !== null) signalGroup(task.leader, "SIGKILL");
    if (!(await this.#ends(task, KILL_MS)))
      throw new OrchError(stillRunning(task.status.task, KILL_MS));
  }

  /**
   * Waits until the current run has ended, but at most `waitMs`. Returns whether the run has ended.
   */
  async #ends(task: ProcessTask, waitMs: number): Promise<boolean> {
    const limit = new AbortController();
    const ended = (): void => limit.abort();
    task.waiters.add(ended);
    try {
      const until = performance.now() + waitMs;
      for (let left = waitMs; this.#runs(task) && left > 0; left = until - performance.now()) {
        await pause(Math.min(left, 20), limit.signal);
      }
      return !this.#runs(task);
    } finally {
      task.waiters.delete(ended);
    }
  }

  #runs(task: ProcessTask): boolean {
    this.#settleIfDead(task);
    return task.status.state === "running";
  }

  /** Checks whether adopted processes have ended. */
  #look(): void {
    if (this.#closed) return;
    for (const task of this.#tasks.values()) if (task.adopted) this.#settleIfDead(task);
  }

  #settleIfDead(task: ProcessTask): void {
    if (task.status.state === "running" && task.leader !== null && !isAlive(task.leader))
      this.#settle(task, task.run);
  }

  /** Called when a run has ended. Finds out its exit code, and reports the end once. */
  #settle(task: ProcessTask, run: number): void {
    if (this.#closed || task.run !== run || task.status.state !== "running") return;
    task.checks?.abort();
    this.#tell(task, { ...settleExit(task, "watched"), health: null });
    for (const waiter of task.waiters) waiter();
  }

  #tell(task: ProcessTask, change: Partial<ContainerStatus>): void {
    const {
      isInterrupted: _dropped,
      isOutOfMemory: _old,
      failedCheck: _past,
      ...before
    } = task.status;
    task.status = { ...before, ...change };
    if (!this.#closed) this.#listener(task.status);
  }

  async #maintainLogs(): Promise<void> {
    if (this.#isMaintaining) return;
    this.#isMaintaining = true;
    for (const task of this.#tasks.values()) {
      if (task.status.state === "running") await task.logs.maintain();
    }
    this.#isMaintaining = false;
  }

  #fresh(id: TaskId, folder: string, spec: StoredTask | null): ProcessTask {
    const status = newStatus(id, "created");
    const logs = new TaskLogs(folder, this.#options.logBound);
    const waiters = new Set<() => void>();
    const run = { run: 0, leader: null, adopted: false, checks: null };
    return { folder, spec, logs, status, waiters, ...run };
  }

  #adopt(id: TaskId): ProcessTask {
    const folder = this.#folder(id);
    const task = this.#fresh(id, folder, readTask(folder));
    const atMs = this.#adoptRun(task) ? null : readBegunAtMs(folder);
    if (atMs === null) return task;
    // The task may have run, and a loss of power has then taken the record of that run.
    const times = { startedAtMs: atMs, finishedAtMs: atMs };
    task.status = { ...task.status, state: "exited", isInterrupted: true, ...times };
    return task;
  }

  /** Takes over the run that the task's folder records. Returns false if there is none. */
  #adoptRun(task: ProcessTask): boolean {
    const { folder } = task;
    const record = readRun(folder);
    if (record === null) return false;
    Object.assign(task, { run: record.run, leader: record.leader, adopted: true });
    const slot = task.spec && { slot: task.spec.slot };
    task.status = { ...task.status, ...slot, state: "running", startedAtMs: record.startedAtMs };
    if (isAlive(record.leader)) {
      const hasCheck = completeCheck(task.spec?.health ?? null) !== null;
      const health = hasCheck ? readHealth(folder, record.run) : null;
      const message = task.spec === null ? "" : limitTask(folder, task.spec.limits).problem;
      task.status = { ...task.status, health, message };
      this.#check(task);
      return true;
    }
    task.status = { ...task.status, ...settleExit(task, "found") };
    return true;
  }

  #tasksFolder(): string {
    return join(this.#options.dataDir, "tasks");
  }

  #folder(id: TaskId): string {
    return join(this.#tasksFolder(), id);
  }
}

function newStatus(task: TaskId, state: ContainerStatus["state"]): ContainerStatus {
  const times = { startedAtMs: null, finishedAtMs: null };
  return { task, state, exitCode: null, message: "", health: null, ...times };
}

/** If this fails, a later process of the node checks the task as if it had just started. */
function tryWriteHealth(folder: string, run: number, health: Health): void {
  try {
    writeHealth(folder, run, health);
  } catch {
    // The health itself is still reported.
  }
}

function notCreated(task: TaskId): Fault {
  return fault(
    "engine-refused",
    `The folder of task ${task} on this node was removed or is damaged`,
    "",
    { task },
  );
}

function stillRunning(task: TaskId, waitedMs: number): Fault {
  return fault(
    "engine-unavailable",
    `The processes of task ${task} are still running ${waitedMs / 1000} s after they were killed`,
    "Check the disks and network file systems that they use: one of them may not answer.",
  );
}

function notStarted(folder: string): Fault {
  return fault(
    "engine-unavailable",
    `Cannot start a process: ${folder} is not writable, or the process cannot join its control group`,
    "Check whether the disk is full or read-only.",
  );
}

function stepFault(step: EngineStep, error: unknown): Fault {
  if (error instanceof OrchError) return error.fault;
  return fault(
    "engine-unavailable",
    `The process driver cannot ${step.kind} the task: ${messageOf(error)}`,
    "Check the disk with the node's data folder.",
  );
}
