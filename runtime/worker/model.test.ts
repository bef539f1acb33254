import { array, constant, assert as holds, nat, oneof, property, record } from "fast-check";
import type { Arbitrary } from "fast-check";
import { expect, test } from "vitest";
import { assert } from "../../lib/assert.ts";
import { fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import { taskId } from "../../state/ids.ts";
import type { TaskId } from "../../state/ids.ts";
import type { TaskReport } from "../../state/tasks/task.ts";
import { TRANSITIONS, isTerminal } from "../../state/tasks/task.ts";
import type { ContainerStatus, EngineStep, Health, StepOutcome } from "../engine.ts";
import type { Assignment, WorkerCheckpoint } from "./checkpoint.ts";
import { MAX_CREATING, MAX_STARTING } from "./start-places.ts";
import { Worker } from "./worker.ts";
import type { WorkerOutput } from "./worker.ts";
import { identityOf } from "../../test/fixtures/swarm-identity.ts";

// A small model of everything around a worker: a manager that sends assignments, an engine that
// answers late or not at all, containers that end or are removed, and a node that crashes and
// restarts.

const TASKS = 4;
const CONDITIONS = ["any", "on-failure", "none"] as const;

function assignmentOf(n: number, desired: Assignment["desired"]): Assignment {
  const task = taskId(`${n}-0`);
  return {
    task,
    desired,
    container: {
      task,
      slot: `job.web.${n}`,
      job: "job",
      service: "web",
      image: "web",
      entrypoint: null,
      command: null,
      environment: {},
      workingDir: null,
      ports: [],
      publishAddress: "127.0.0.1",
      volumes: [],
      usedVolumes: [],
      files: [],
      limits: { cpuMilli: null, memoryMib: null },
      stopGraceMs: 1_000,
      options: {},
      newMounts: [],
      swarm: identityOf(String(n)),
      health: null,
    },
    restart: {
      condition: CONDITIONS[Math.floor(n / TASKS) % 3] ?? "any",
      delayMs: n % 2 === 0 ? 0 : 2_000,
      maxAttempts: Math.floor(n / TASKS) % 3 === 1 ? 2 : null,
      windowMs: 5_000,
    },
    leased: false,
    isOrdered: false,
    released: 0,
  };
}

interface Op {
  readonly op:
    | "assign"
    | "stop"
    | "remove"
    | "full"
    | "answer"
    | "event"
    | "exit"
    | "check"
    | "snatch"
    | "reconnect"
    | "list"
    | "time"
    | "clock"
    | "restart";
  readonly a: number;
  readonly b: number;
}

class World {
  now: Millis = 1_000_000;
  /** How far the engine's clock is ahead of the node's. */
  engineAheadMs = 0;
  readonly wanted = new Map<TaskId, Assignment>();
  readonly containers = new Map<TaskId, ContainerStatus>();
  events: ContainerStatus[] = [];
  list: ContainerStatus[] | null = null;
  flying: EngineStep[] = [];
  memory: WorkerCheckpoint | null = null;
  worker = newWorker(null);
  wakeAtMs: Millis | null = null;
  readonly reported = new Map<TaskId, TaskReport>();
  /** For each task, how many starts the engine has carried out or refused. */
  readonly tries = new Map<TaskId, number>();
  /** The tasks whose containers were unhealthy at some time. */
  readonly sick = new Set<TaskId>();
  next = 0;
  informed = false;

  constructor() {
    this.reconnect();
  }

  take(output: WorkerOutput): void {
    if (output.checkpoint !== null) this.memory = output.checkpoint;
    this.wakeAtMs = output.wakeAtMs;
    for (const report of output.reports) {
      const before = this.reported.get(report.task);
      const { state } = report;
      assert(
        before === undefined || before.state === state || TRANSITIONS[before.state].includes(state),
        `${report.task} went from ${before?.state} to ${state}`,
      );
      assert(report.attempts >= (before?.attempts ?? 0), `${report.task} has fewer attempts`);
      assert(
        report.attempts <= (this.tries.get(report.task) ?? 0),
        `${report.task} has more attempts than starts`,
      );
      assert((report.startedAtMs ?? 0) <= this.now, `${report.task} starts in the future`);
      assert(
        (report.finishedAtMs !== null) === isTerminal(state),
        `${report.task} is ${state} with a wrong end`,
      );
      this.reported.set(report.task, report);
    }
    for (const step of output.steps) {
      const task = taskOf(step);
      assert(!this.flying.some((other) => taskOf(other) === task), `two steps of ${task} at once`);
      assert(this.#allowed(step, task), `${step.kind} of ${task} is not needed`);
      this.flying.push(step);
    }
    const creates = this.flying.filter((step) => step.kind === "create").length;
    const starts = this.flying.filter((step) => step.kind === "start").length;
    assert(
      creates <= MAX_CREATING && creates + starts <= MAX_STARTING,
      "too many steps are in flight",
    );
  }

  /**
   * Whether the step is allowed. Containers may be stopped or removed only if their task should no
   * longer run.
   */
  #allowed(step: EngineStep, task: TaskId): boolean {
    const wanted = this.wanted.get(task);
    const report = this.reported.get(task);
    const over = report !== undefined && isTerminal(report.state);
    if (step.kind === "create" || step.kind === "start")
      return wanted?.desired === "running" && !over;
    // Removing a running container would kill it without its stop grace.
    const kills = step.kind === "remove" && this.containers.get(task)?.state === "running";
    if (kills) return false;
    if (wanted === undefined) return this.informed;
    const isSick = this.sick.has(task) && wanted.restart.condition !== "none";
    return wanted.desired === "stopped" || ((over || isSick) && step.kind === "stop");
  }

  reconnect(): void {
    this.events = [];
    this.list = [...this.containers.values()];
  }

  deliverList(): void {
    const { list } = this;
    this.list = null;
    if (list !== null) this.take(this.worker.listed(list, this.now));
  }

  full(): void {
    this.informed = true;
    this.take(
      this.worker.assign({ full: true, upsert: [...this.wanted.values()], remove: [] }, this.now),
    );
  }

  /**
   * Changes the state of a container and records the event. The clock moves on, so that no two
   * events have the same time.
   */
  set(status: ContainerStatus): void {
    this.now += 1;
    if (status.state === "gone") this.containers.delete(status.task);
    else this.containers.set(status.task, status);
    if (status.state !== "created") this.events.push(status);
  }

  #tried(task: TaskId): void {
    this.tries.set(task, (this.tries.get(task) ?? 0) + 1);
  }

  exit(task: TaskId, exitCode: number): void {
    const status = this.containers.get(task);
    if (status?.state !== "running") return;
    const finishedAtMs = this.now + this.engineAheadMs;
    this.set({ ...status, state: "exited", exitCode, finishedAtMs });
  }

  /** Makes a health check, with this result. */
  check(task: TaskId, health: Health): void {
    const status = this.containers.get(task);
    if (status?.state !== "running" || status.health === health) return;
    if (health === "unhealthy") this.sick.add(task);
    this.set({ ...status, health });
  }

  effect(step: EngineStep): StepOutcome {
    const task = taskOf(step);
    const status = this.containers.get(task);
    const times = { startedAtMs: null, finishedAtMs: null };
    const never = { task, exitCode: null, message: "", health: null, ...times };
    if (step.kind === "create" && status === undefined) this.set({ ...never, state: "created" });
    if (step.kind === "start") {
      if (status === undefined || status.state !== "running") this.#tried(task);
      if (status === undefined) return refused;
      if (status.state !== "running") {
        const startedAtMs = this.now + 1 + this.engineAheadMs;
        this.set({ ...never, state: "running", startedAtMs });
      }
    }
    if (step.kind === "stop") this.exit(task, 143);
    if (step.kind === "remove" && status !== undefined) {
      this.exit(task, 137);
      this.set({ ...status, state: "gone", exitCode: null });
    }
    return { kind: "done" };
  }

  #tell(): void {
    const status = this.events.shift();
    if (status !== undefined) this.take(this.worker.observed(status, this.now));
  }

  answer(which: number, fate: number): void {
    const step = this.flying[which % Math.max(1, this.flying.length)];
    if (step === undefined) return;
    let outcome: StepOutcome = unanswered;
    // `fate` decides what happens to the step. 0 to 6: the engine carries it out. 7: the engine
    // carries it out, but the answer is lost. 8: the step never reaches the engine. 9: the engine
    // refuses it if possible. Events may be late, but they always arrive before a refusal.
    const missing = step.kind === "start" && !this.containers.has(taskOf(step));
    if (fate === 9 || missing) while (this.events.length > 0) this.#tell();
    if (fate <= 7) outcome = this.effect(step);
    if (fate === 7) outcome = unanswered;
    if (fate === 9 && (step.kind === "create" || step.kind === "start")) {
      const runs = this.containers.get(taskOf(step))?.state === "running";
      outcome = runs ? { kind: "done" } : refused;
      if (!runs) this.#tried(taskOf(step));
    }
    this.flying = this.flying.filter((other) => other !== step);
    this.now += 1;
    this.take(this.worker.stepDone(taskOf(step), step.kind, outcome, this.now));
  }

  time(ms: number): void {
    // Lists and events are at most a few seconds late.
    this.deliverList();
    if (ms > 1_000) while (this.events.length > 0) this.#tell();
    this.now += ms;
    this.take(this.worker.tick(this.now));
  }

  /**
   * Simulates a restart of the node's process. Each bit of `landed` decides whether a step in
   * flight still takes effect.
   */
  restart(landed: number): void {
    for (const [i, step] of this.flying.entries()) {
      if (((landed >> i) & 1) === 1) this.effect(step);
    }
    this.flying = [];
    this.informed = false;
    this.now += 50;
    this.worker = newWorker(this.memory);
    this.reconnect();
  }

  #pick(a: number): Assignment | undefined {
    return [...this.wanted.values()][a % Math.max(1, this.wanted.size)];
  }

  do({ op, a, b }: Op): void {
    const some = this.#pick(a);
    switch (op) {
      case "assign": {
        if (this.wanted.size >= 12) return;
        const made = assignmentOf(this.next, "running");
        this.next += 1 + (b % TASKS);
        this.wanted.set(made.task, made);
        return this.take(this.worker.assign({ full: false, upsert: [made], remove: [] }, this.now));
      }
      case "stop": {
        if (some === undefined) return;
        const stopped: Assignment = { ...some, desired: "stopped" };
        this.wanted.set(some.task, stopped);
        return this.take(
          this.worker.assign({ full: false, upsert: [stopped], remove: [] }, this.now),
        );
      }
      case "remove":
        if (some === undefined) return;
        this.wanted.delete(some.task);
        this.informed = true;
        return this.take(
          this.worker.assign({ full: false, upsert: [], remove: [some.task] }, this.now),
        );
      case "full":
        return this.full();
      case "answer":
        return this.answer(a, b % 10);
      case "event":
        return this.#tell();
      case "exit":
        return some && this.exit(some.task, b % 3);
      case "check":
        return some && this.check(some.task, b % 2 === 0 ? "healthy" : "unhealthy");
      case "snatch": {
        const status = some && this.containers.get(some.task);
        if (status !== undefined) this.set({ ...status, state: "gone", exitCode: null });
        return;
      }
      case "reconnect":
        return this.reconnect();
      case "list":
        return this.deliverList();
      case "time":
        return this.time([1, 100, 1_000, 4_000, 60_000][b % 5] ?? 1);
      case "clock":
        // No two runs may start at the same time by the engine's clock, so set it far away.
        this.engineAheadMs = (b - 128) * 100_000_000;
        return;
      case "restart":
        return this.restart(b);
    }
  }

  /** Lets time pass without further faults until everything in flight has arrived. */
  settle(): void {
    this.full();
    this.#drain();
    // Wait until the last step is so long ago that the worker trusts the next list.
    this.time(11_000);
    this.#drain();
    this.reconnect();
    this.deliverList();
    this.#drain();
  }

  #drain(): void {
    this.deliverList();
    for (let rounds = 0; ; rounds++) {
      assert(rounds < 2_000, "the worker never finishes");
      if (this.flying.length > 0) this.answer(0, 0);
      else if (this.events.length > 0) this.#tell();
      else if (this.wakeAtMs !== null) this.time(Math.max(1, this.wakeAtMs - this.now));
      else break;
    }
  }

  /** Lists what is wrong in the final state. */
  problems(): string[] {
    const found: string[] = [];
    for (const task of this.containers.keys()) {
      if (!this.wanted.has(task)) found.push(`${task} was removed, but its container still exists`);
    }
    for (const task of this.wanted.keys()) {
      const report = this.worker.reports().find((one) => one.task === task);
      if (report === undefined) found.push(`${task} is assigned but unknown`);
      else found.push(...this.#problemsOf(task, report));
    }
    return found;
  }

  #problemsOf(task: TaskId, report: TaskReport): string[] {
    const found: string[] = [];
    const runs = this.containers.get(task)?.state === "running";
    const wanted = this.wanted.get(task);
    const over = isTerminal(report.state);
    const says = report.state === "running" && report.pause === null;
    if (says !== runs) found.push(`${task} is reported as ${report.state}, runs: ${runs}`);
    if (wanted?.desired === "stopped" && !over)
      found.push(`${task} is ${report.state}, but should have ended`);
    const isSick = runs && this.containers.get(task)?.health === "unhealthy";
    if (isSick && wanted?.restart.condition !== "none") found.push(`${task} is unhealthy`);
    if (!runs && !over) found.push(`${task} neither runs nor has ended`);
    const lasting = wanted?.desired === "running" && wanted.restart.condition === "any";
    if (lasting && !runs && report.state !== "rejected") found.push(`${task} should run`);
    return found;
  }
}

const unanswered: StepOutcome = {
  kind: "failed",
  fault: fault("engine-unavailable", "The engine does not answer", "Start it."),
};
const refused: StepOutcome = {
  kind: "failed",
  fault: fault("engine-refused", "The engine refuses", "Look at its log."),
};

function taskOf(step: EngineStep): TaskId {
  return step.kind === "create" ? step.spec.task : step.task;
}

function often(op: Op["op"], weight: number): { arbitrary: Arbitrary<Op["op"]>; weight: number } {
  return { arbitrary: constant(op), weight };
}

const someOp: Arbitrary<Op> = record({
  op: oneof(
    often("assign", 8),
    often("stop", 3),
    often("remove", 2),
    often("full", 2),
    often("answer", 30),
    often("event", 20),
    often("exit", 8),
    often("check", 6),
    often("snatch", 2),
    often("reconnect", 3),
    often("list", 5),
    often("time", 10),
    often("clock", 3),
    often("restart", 3),
  ),
  a: nat(50),
  b: nat(255),
});

/** A start loses its answer, and the events of that run come after the answer to the next start. */
const LATE_EXIT: Op[] = (
  [
    ["time", 0],
    ["assign", 0],
    ["answer", 0],
    ["answer", 7],
    ["exit", 0],
    ["time", 2],
    ["answer", 0],
    ["event", 0],
    ["event", 0],
    ["remove", 0],
  ] as const
).map(([op, b]) => ({ op, a: 0, b }));

test("after any sequence of faults, states only move forward and everything that should run runs in the end", async () => {
  await holds(
    property(array(someOp, { maxLength: 150, size: "max" }), (ops) => {
      const world = new World();
      for (const op of ops) world.do(op);
      world.settle();
      expect(world.problems()).toEqual([]);
      // The checkpoint on disk must contain the same state as the worker.
      expect(new Set(world.memory?.reports)).toEqual(new Set(world.worker.reports()));
      expect(new Set(world.memory?.assignments)).toEqual(new Set(world.worker.assignments));
      expect(new Map(world.worker.reports().map((report) => [report.task, report]))).toEqual(
        new Map([...world.reported].filter(([task]) => world.wanted.has(task))),
      );
    }),
    { numRuns: 400, examples: [[LATE_EXIT]] },
  );
});

/** Each process begins with a whole checkpoint, and goes on with changes. */
function newWorker(memory: WorkerCheckpoint | null): Worker {
  return new Worker({ memory, leaseUntilMs: 0 });
}
