import { fault } from "../../lib/errors.ts";
import {
  bareStatus,
  doubtsOf,
  type Inspection,
  LastStatuses,
  SURVEY_MS,
} from "../../runtime/docker/status/last-statuses.ts";
import type { ContainerStatus, EngineStep, StepOutcome } from "../../runtime/engine.ts";
import type { TaskId } from "../../state/ids.ts";
import type { EventQueue } from "./event-queue.ts";
import type { SimHost } from "./host.ts";

/** How long a node needs to notice that its engine does not answer. */
const NOTICED_MS = 5_000;
/** How long a node waits for the answer to a step. */
const CALL_MS = 15_000;
/** The core gets a list once a minute. */
const SURVEYS_PER_LIST = 60_000 / SURVEY_MS;

export const NO_ANSWER = fault("engine-unavailable", "The engine does not answer", "Start it.");

export const LIES = ["sends no events", "fails inspections", "lists nothing"] as const;

/**
 * The connection between a node and its engine, which may stop, hang or lie. It plays the part of
 * the Docker driver, and uses that driver's rules about what to believe.
 */
export class EngineLink {
  state: "answers" | "stopped" | "hangs" = "answers";
  lies: readonly (typeof LIES)[number][] = [];
  readonly #host: SimHost;
  readonly #queue: EventQueue;
  #statuses = new LastStatuses();
  #isListed = false;
  #hasListedNothing = false;
  /** The tasks that the node's process knows from its disk, its own steps or the engine. */
  #known = new Set<TaskId>();
  /** The steps that wait for an engine that hangs. */
  readonly #held: Set<() => void> = new Set();

  constructor(host: SimHost, queue: EventQueue) {
    this.#host = host;
    this.#queue = queue;
  }

  /** Call this when the node's process has started. */
  connect(): void {
    this.#statuses = new LastStatuses();
    this.#isListed = false;
    this.#held.clear();
    this.#known = new Set(this.#host.node?.worker.assignments.map(({ task }) => task));
    this.#host.engine?.watch((status) => {
      const isHeard = this.state === "answers" && !this.lies.includes("sends no events");
      // The driver inspects the container after each event, except after its removal.
      const isRead = status.state === "gone" || !this.lies.includes("fails inspections");
      if (isHeard && isRead && this.#statuses.update(status)) this.#tell(status);
    });
    if (this.state === "answers") this.list();
    this.#surveyLater(this.#host.life, 1);
  }

  perform(step: EngineStep, done: (outcome: StepOutcome) => void): void {
    const task = step.kind === "create" ? step.spec.task : step.task;
    const before = this.#statuses.get(task);
    this.#known.add(task);
    const run = (): void =>
      this.#host.engine?.perform(step, (outcome) => {
        if (outcome.kind === "done" && step.kind === "create")
          this.#statuses.update(bareStatus(task, "created"));
        if (outcome.kind === "done" && step.kind === "start")
          this.#tell(
            this.#statuses.started({ task, before }, this.#inspect(task), this.#host.now()),
          );
        done(outcome);
      });
    if (this.state !== "hangs") return run();
    this.#held.add(run);
    this.#queue.after(CALL_MS, () => {
      if (this.#held.delete(run)) done({ kind: "failed", fault: NO_ANSWER });
    });
  }

  /** Takes the engine away. Its containers go on, or end without anybody noticing. */
  lose(state: "stopped" | "hangs", endsContainers: boolean): void {
    this.state = state;
    const { engine } = this.#host;
    for (const task of endsContainers ? (engine?.running() ?? []) : []) engine?.crash(task, 137);
    this.#queue.after(NOTICED_MS, () => this.#tellDrivers());
  }

  /** Lets the engine answer again. */
  find(): void {
    this.state = "answers";
    for (const run of this.#held) run();
    this.#held.clear();
    // The node may not have noticed a short absence, but the driver looks when it reconnects.
    if (!this.#isListed || !this.#host.facts.drivers.includes("docker")) this.list();
    else this.#survey();
    this.#tellDrivers();
  }

  /** Whether the engine's last list left this container out, and the driver does not know of it. */
  hides(task: TaskId): boolean {
    return this.#hasListedNothing && this.#statuses.get(task) === undefined;
  }

  /** Whether the engine hides a container of which the node's process has never known. */
  hasAlwaysHidden(task: TaskId): boolean {
    return this.hides(task) && !this.#known.has(task);
  }

  /** Gives the core a list of the containers. */
  list(): void {
    this.#host.engine?.list((outcome) => {
      if (outcome.kind !== "listed") return;
      this.#compare(outcome.statuses);
      this.#isListed = true;
      const statuses = [...this.#statuses.all().values()];
      for (const { status } of outcome.others) this.#known.add(status.task);
      this.#host.deliver({ kind: "engine-listed", statuses, others: outcome.others });
    });
  }

  #surveyLater(life: number, count: number): void {
    this.#queue.after(SURVEY_MS, () => {
      if (this.#host.life !== life) return;
      this.#survey();
      if (count % SURVEYS_PER_LIST === 0 && this.state === "answers") this.list();
      this.#surveyLater(life, count + 1);
    });
  }

  #survey(): void {
    this.#host.engine?.list((outcome) => {
      if (outcome.kind === "listed" && this.state === "answers") this.#compare(outcome.statuses);
    });
  }

  #compare(truth: readonly ContainerStatus[]): void {
    this.#hasListedNothing = this.lies.includes("lists nothing");
    const shown = this.#hasListedNothing ? [] : truth;
    for (const { task } of shown) this.#known.add(task);
    const list = shown.map(({ task, state, exitCode, health, isInterrupted }) =>
      Object.assign(
        bareStatus(task, state),
        { exitCode, health },
        isInterrupted && { isInterrupted },
      ),
    );
    for (const doubt of doubtsOf(this.#statuses.all(), list))
      this.#tell(this.#statuses.resolve(doubt, this.#inspect(doubt.task), this.#host.now()));
  }

  #inspect(task: TaskId): Inspection {
    if (this.state !== "answers" || this.lies.includes("fails inspections")) return "failed";
    return this.#host.machine.containers.get(task)?.status ?? null;
  }

  #tell(status: ContainerStatus | null): void {
    if (status !== null) this.#known.add(status.task);
    if (this.#isListed && status !== null && status.state !== "created")
      this.#host.deliver({ kind: "container", status });
  }

  #tellDrivers(): void {
    const host = this.#host;
    host.facts = {
      ...host.facts,
      drivers: this.state === "answers" ? ["docker", "process"] : ["process"],
    };
    host.deliver({ kind: "new-facts", facts: { drivers: host.facts.drivers } });
  }
}
