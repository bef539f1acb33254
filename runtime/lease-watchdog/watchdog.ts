import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { TaskId } from "../../state/ids.ts";
import { machineUptimeMs } from "../clock.ts";
// This is loaded at once, because an upgrade may delete the file before it is needed.
import { DockerDriver } from "../docker/driver.ts";
import { readRun } from "../process/run.ts";
import { isAlive, type GroupLeader, signalGroup } from "../process/shim.ts";
import type { LeasedTask } from "../worker/lease.ts";
import {
  type LeaseRecord,
  readLease,
  readWatchdog,
  readWatchdogs,
  removePid,
  writePid,
} from "./file.ts";

const LOOK_MS = 200;
const RETRY_MS = 1_000;
/**
 * How long the watchdog waits after the lease has expired. This gives the node time to stop the
 * tasks itself.
 */
const LAG_MS = 1_000;
/** How long the watchdog keeps running without leased tasks, in case the node needs it again. */
const IDLE_MS = 60_000;

/**
 * Ends a node's leased tasks when their lease expires, even if the node's process was killed, is
 * suspended or is too busy. It reads the lease from the node's data folder, and does nothing as
 * long as the node renews it. Returns after IDLE_MS without leased tasks, or when the machine
 * powers off.
 */
export async function runWatchdog(folder: string, log: (line: string) => void): Promise<void> {
  const watchdog = new Watchdog(folder, log);
  const predecessors = [...readWatchdogs(folder)];
  writePid(folder);
  for (;;) {
    while (watchdog.check()) {
      if (isPoweringOff()) return watchdog.killProcesses();
      // A predecessor that is stopping a task must finish, or the task would get its grace twice.
      if (predecessors.length > 0 && watchdog.isCalm)
        for (const predecessor of predecessors.splice(0)) signalGroup(predecessor, "SIGKILL");
      await delay(LOOK_MS);
    }
    // The node may write a new task to the file at this moment. Then either the node sees no
    // watchdog and starts one, or this watchdog sees the task in its last check.
    removePid(folder);
    if (!watchdog.check()) return;
    writePid(folder);
  }
}

/** In this last phase of a shutdown, Docker has ended, and systemd waits 90 s for any process. */
function isPoweringOff(): boolean {
  try {
    return readFileSync("/proc/1/comm", "utf8").startsWith("systemd-shutdow");
  } catch {
    return false;
  }
}

class Watchdog {
  readonly #folder: string;
  readonly #log: (line: string) => void;
  #note: LeaseRecord = { untilMs: 0, tasks: [], docker: null };
  /** The tasks of a node whose data folder was deleted. A new node's lease does not list them. */
  #abandoned: readonly LeaseRecord[] = [];
  #busyAtMs: number = machineUptimeMs();
  readonly #ending: Set<TaskId> = new Set();
  /** The process groups of the tasks, including tasks whose folders have been removed since. */
  readonly #leaders: Map<TaskId, GroupLeader> = new Map();

  constructor(folder: string, log: (line: string) => void) {
    this.#folder = folder;
    this.#log = log;
  }

  /** Whether the lease could be read, and no task in it can be in its grace period. */
  get isCalm(): boolean {
    const now = machineUptimeMs();
    const isEnding = ({ untilMs, graceMs }: LeasedTask): boolean =>
      untilMs <= now && now < untilMs + LAG_MS + graceMs + RETRY_MS;
    return readLease(this.#folder)?.tasks.some(isEnding) === false;
  }

  /**
   * Reads the lease and ends the tasks whose lease has expired. Returns false if there was nothing
   * to do for IDLE_MS.
   */
  check(): boolean {
    const now = machineUptimeMs();
    this.#read(now);
    const known = new Set<TaskId>();
    for (const note of [this.#note, ...this.#abandoned]) {
      for (const leased of note.tasks) {
        known.add(leased.task);
        const leader = readRun(join(this.#folder, "tasks", leased.task))?.leader;
        if (leader !== undefined) this.#leaders.set(leased.task, leader);
        if (now < leased.untilMs + LAG_MS) this.#busyAtMs = now;
        else this.#end(leased, note);
      }
    }
    for (const task of this.#leaders.keys()) if (!known.has(task)) this.#leaders.delete(task);
    return now - this.#busyAtMs < IDLE_MS;
  }

  killProcesses(): void {
    for (const leader of this.#leaders.values())
      if (isAlive(leader)) signalGroup(leader, "SIGKILL");
  }

  #read(now: number): void {
    const before = this.#note;
    // If the file is missing or damaged, keep the last record, because its tasks must still end.
    this.#note = readLease(this.#folder) ?? before;
    const listed = new Set(this.#note.tasks.map(({ task }) => task));
    const tasks = before.tasks.filter(({ task }) => !listed.has(task));
    // In the folder of this watchdog's own node, a task leaves the list only when it has ended.
    if (tasks.length > 0 && readWatchdog(this.#folder)?.pid !== process.pid)
      this.#abandoned = [...this.#abandoned, { ...before, tasks }];
    this.#abandoned = this.#abandoned.filter((note) =>
      note.tasks.some(({ untilMs, graceMs }) => now < untilMs + graceMs + IDLE_MS),
    );
  }

  #end(leased: LeasedTask, note: LeaseRecord): void {
    const { task } = leased;
    if (this.#ending.has(task)) return;
    this.#ending.add(task);
    const say = (line: string): void => {
      this.#busyAtMs = machineUptimeMs();
      this.#log(line);
    };
    void endTask(this.#leaders.get(task), note, leased, say)
      .catch(this.#failed)
      .finally(() => this.#ending.delete(task));
  }

  readonly #failed = (error: unknown): void => this.#log(String(error));
}

/**
 * Ends a task if it runs. `leader` is the process that leads the task's process group. It is
 * undefined if the task has a container instead, or has never run.
 */
async function endTask(
  leader: GroupLeader | undefined,
  { docker }: LeaseRecord,
  leased: LeasedTask,
  say: (line: string) => void,
): Promise<void> {
  if (leader !== undefined) {
    if (isAlive(leader)) await stopProcess(leader, leased, say);
  } else if (docker !== null) {
    await stopContainer(docker, leased, say);
    // Wait before the next check, because asking an engine costs more than reading a file.
    await delay(RETRY_MS);
  }
}

async function stopProcess(
  leader: GroupLeader,
  leased: LeasedTask,
  say: (line: string) => void,
): Promise<void> {
  say(`the lease has expired: ending the processes of task ${leased.task}`);
  signalGroup(leader, "SIGTERM");
  const killAtMs = machineUptimeMs() + leased.graceMs;
  while (isAlive(leader) && machineUptimeMs() < killAtMs)
    await delay(Math.min(LOOK_MS, leased.graceMs));
  if (isAlive(leader)) signalGroup(leader, "SIGKILL");
}

async function stopContainer(
  docker: NonNullable<LeaseRecord["docker"]>,
  { task, graceMs }: LeasedTask,
  say: (line: string) => void,
): Promise<void> {
  const driver = new DockerDriver(docker);
  const isRunning = await new Promise<boolean>((resolve) => {
    driver.list((outcome) => {
      // If the engine cannot list containers, try to stop the task anyway.
      if (outcome.kind === "failed") resolve(true);
      else resolve(outcome.statuses.some((one) => one.task === task && one.state === "running"));
    });
  });
  if (!isRunning) return;
  say(`the lease has expired: stopping the container of task ${task}`);
  await new Promise<void>((resolve) => {
    driver.perform({ kind: "stop", task, graceMs }, (outcome) => {
      if (outcome.kind === "failed") say(`${outcome.fault.message}; trying again`);
      resolve();
    });
  });
}
