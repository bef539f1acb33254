import { setTimeout as delay } from "node:timers/promises";
import type Docker from "dockerode";
import { mapParallel } from "../../../io/parallel.ts";
import { type TaskId, taskId } from "../../../state/ids.ts";
import type { ContainerStatus, OtherContainer } from "../../engine.ts";
import type { Owner } from "../../owner.ts";
import { rest } from "../../pulse.ts";
import type { EngineAddress } from "../address.ts";
import { textOf, withTimeout } from "../client.ts";
import type { Interruptions } from "./interruptions.ts";
import { asStarted, doubtsOf, type Inspection, LastStatuses, SURVEY_MS } from "./last-statuses.ts";
import { pollList } from "../poll.ts";
import { isOwn, otherContainer, statusFrom, TASK_LABEL } from "../spec.ts";
import { containerIdSchema } from "../../../state/schemas/tasks/task.ts";

/** An engine that needs longer for its list counts as away. */
const LIST_MS = 10_000;
const RETRY_MS = 1_000;
/** If an inspection takes longer, the list's shorter description of the container is used. */
const INSPECT_MS = 5_000;
/** A container whose last inspection has failed gets less time, because it holds up the others. */
const INSPECT_AGAIN_MS = 1_000;
const PARALLEL_INSPECTIONS = 8;
/** The event of a check's end may come before Docker has stored its result. */
const RESULT_MS = 250;
const FILTERS = { label: [TASK_LABEL] };
const LIST_PATH = `/containers/json?all=true&filters=${encodeURIComponent(JSON.stringify(FILTERS))}`;

interface SurveyParts {
  readonly client: Docker;
  readonly address: EngineAddress;
  readonly owner: Owner;
  /** Returns null if the container does not exist. */
  readonly inspect: (containerId: string, task: TaskId) => Promise<ContainerStatus | null>;
  readonly interruptions: Interruptions;
  /** Called after each list in which a container of the node runs. */
  readonly busy: () => void;
  /** Called at every start, end and removal of a container, and when its health changes. */
  readonly tell: (status: ContainerStatus) => void;
}

/**
 * Keeps the statuses of a node's containers true, even if the engine sends no events. While nothing
 * changes, this costs one call every SURVEY_MS, however many containers there are.
 */
export class Survey {
  readonly statuses: LastStatuses = new LastStatuses();
  /** The ids of the containers, as far as they are known. Some may no longer exist. */
  readonly ids: Map<TaskId, string> = new Map();
  /** The ids of containers that count as gone only because a list has left them out. */
  readonly unlistedIds: Map<TaskId, string> = new Map();
  /** The ids of the containers that other nodes of the cluster created, as last listed. */
  readonly otherIds: Map<TaskId, string> = new Map();
  /** The last event of each container that was paused, until the engine tells its health again. */
  readonly pauses: Map<TaskId, "pause" | "unpause"> = new Map();
  /** The engine's id of each task's last active check, which says nothing about its health. */
  readonly activeChecks: Map<TaskId, string> = new Map();
  /** Why the last list has failed. Null if it has not. */
  problem: string | null = null;
  readonly #parts: SurveyParts;
  /** The tasks whose last inspection has failed. */
  readonly #uninspected = new Set<TaskId>();
  readonly #refreshing = new Set<TaskId>();
  #listedAsPaused: ReadonlySet<TaskId> = new Set();
  #firstList: "unasked" | "awaited" | "done" = "unasked";

  constructor(parts: SurveyParts) {
    this.#parts = parts;
  }

  get isListed(): boolean {
    return this.#firstList === "done";
  }

  /** Lists the containers of all nodes that use this engine. Throws the client's errors. */
  async list(): Promise<{ statuses: ContainerStatus[]; others: OtherContainer[] }> {
    const { owner } = this.#parts;
    if (this.#firstList === "unasked") this.#firstList = "awaited";
    const all = await this.#compare("list");
    this.#firstList = "done";
    this.otherIds.clear();
    const others = all
      .filter((container) => !isOwn(container, owner))
      .map((container) => {
        const other = otherContainer(container, owner);
        // Other clusters may use the same task ids, and their containers must not be touched.
        if (other.owner.clusterId === owner.clusterId)
          this.otherIds.set(other.status.task, container.Id);
        return other;
      });
    // A container that this node has just removed keeps its status until its events have arrived.
    const listed = new Set(all.filter((container) => isOwn(container, owner)).map(taskOf));
    const known = [...this.statuses.all().values()].map((status) => this.#withId(status));
    return { statuses: known.filter(({ task }) => listed.has(task) || this.ids.has(task)), others };
  }

  /** Reports the changes that no event has reported. If this fails, `problem` says why. */
  async look(): Promise<void> {
    await this.#compare("look").catch(() => undefined);
    // A list does not show that a check passes again, or who has paused a container.
    for (const { task, failedCheck, isPaused = false } of this.statuses.all().values())
      if (failedCheck !== undefined || isPaused !== this.#listedAsPaused.has(task))
        void this.#refreshSoon(task);
  }

  /** Calls `look` again and again until `signal` aborts. */
  async repeat(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const waitMs = this.problem === null ? SURVEY_MS : RETRY_MS;
      await rest(waitMs, signal);
      if (!signal.aborted) await this.look();
    }
  }

  /** Reports a status, unless it is known or out of date. */
  report(status: ContainerStatus): void {
    if (this.statuses.update(status)) this.#tell(status);
  }

  /**
   * Reports a container that was just started, because only the engine knows whether the image has
   * a health check. `before`: its last status from before the start.
   */
  async started(
    containerId: string,
    task: TaskId,
    before: ContainerStatus | undefined,
  ): Promise<void> {
    const inspection = await this.inspect(containerId, task);
    const status = this.statuses.started({ task, before }, inspection, Date.now());
    if (status !== null) this.#tell(status);
  }

  /** Reports the health of a container, if it runs and its health has changed. */
  async refresh(containerId: string, task: TaskId): Promise<void> {
    const wasKnown = this.ids.has(task);
    const status = await this.inspect(containerId, task);
    // The container may have been removed in the meantime.
    if (wasKnown && !this.ids.has(task)) return;
    if (status !== "failed" && status?.state === "running") this.report(status);
  }

  /**
   * Takes the end of a command in a container, which may have been a health check. Docker has no
   * other event for a failed check with retries left. An expected result costs no call.
   */
  commandEnded(task: TaskId, execId: string, hasPassed: boolean): void {
    const last = this.statuses.get(task);
    if (last?.health !== "healthy" || this.activeChecks.get(task) === execId) return;
    if (hasPassed !== (last.failedCheck === undefined)) void this.#refreshSoon(task);
  }

  async #refreshSoon(task: TaskId): Promise<void> {
    if (this.#refreshing.has(task)) return;
    this.#refreshing.add(task);
    await delay(RESULT_MS, undefined, { ref: false });
    const id = this.ids.get(task);
    if (id !== undefined) await this.refresh(id, task);
    this.#refreshing.delete(task);
  }

  /** Asks the engine about one container. Never throws, and takes INSPECT_MS at most. */
  inspect(containerId: string, task: TaskId): Promise<Inspection> {
    const limitMs = this.#uninspected.has(task) ? INSPECT_AGAIN_MS : INSPECT_MS;
    return withTimeout(limitMs, () => this.#parts.inspect(containerId, task)).catch(() => "failed");
  }

  /** A list may show the end of a short run before the engine has confirmed its start. */
  #reportMissedStart(task: TaskId, inspection: Inspection): void {
    if (inspection === "failed" || inspection?.state !== "exited") return;
    if (inspection.startedAtMs !== null && this.statuses.get(task)?.state === "created")
      this.report(asStarted(inspection));
  }

  #tell(status: ContainerStatus): void {
    if (status.state === "gone") {
      this.ids.delete(status.task);
      this.pauses.delete(status.task);
      this.activeChecks.delete(status.task);
      this.#uninspected.delete(status.task);
    }
    if (status.state !== "created") this.#parts.tell(this.#withId(status));
  }

  #withId(status: ContainerStatus): ContainerStatus {
    const containerId = containerIdSchema.safeParse(this.ids.get(status.task)).data;
    return containerId === undefined ? status : { ...status, containerId };
  }

  /** Brings the statuses up to date. Returns the engine's list. */
  async #compare(purpose: "list" | "look"): Promise<Docker.ContainerInfo[]> {
    const known = this.statuses.all();
    const { all, own } = await this.#ask();
    const { interruptions, busy } = this.#parts;
    const rows = [...own].map(([task, container]) => {
      const sinceMs = known.get(task)?.startedAtMs ?? null;
      return interruptions.judgeListed(container.Id, listedStatus(container), sinceMs);
    });
    if (rows.some(({ state }) => state === "running")) busy();
    const doubts = doubtsOf(known, rows);
    // The worker must learn of older containers from its first list. It would count an end that
    // is reported earlier as a failure.
    const queue = doubts.filter(({ task, before }) =>
      purpose === "list"
        ? own.has(task) || this.ids.has(task)
        : this.#firstList !== "awaited" || before !== undefined,
    );
    for (const task of purpose === "list" ? this.#uninspected : []) {
      const before = known.get(task);
      if (before?.state === "running") queue.push({ task, before, listed: before });
    }
    let failures = 0;
    await mapParallel(queue, PARALLEL_INSPECTIONS, async (doubt) => {
      const { task } = doubt;
      const id = own.get(task)?.Id ?? this.ids.get(task);
      let inspection: Inspection = null;
      // If all inspections hang, waiting for each of them would take minutes.
      if (id !== undefined)
        inspection = failures < PARALLEL_INSPECTIONS ? await this.inspect(id, task) : "failed";
      if (inspection === "failed") {
        failures += 1;
        this.#uninspected.add(task);
        if (id !== undefined && !own.has(task)) this.unlistedIds.set(task, id);
        // After a pause, the list is wrong about the health.
        if (this.pauses.has(task) && doubt.before?.state === doubt.listed?.state) return;
      } else this.#uninspected.delete(task);
      if (purpose === "look") this.#reportMissedStart(task, inspection);
      const status = this.statuses.resolve(doubt, inspection, Date.now());
      if (
        status !== null &&
        (purpose === "look" || this.#firstList === "done" || status.state === "gone")
      )
        this.#tell(status);
      if (id !== undefined && status !== null && status.state !== "gone") this.ids.set(task, id);
    });
    return all;
  }

  async #ask(): Promise<{ all: Docker.ContainerInfo[]; own: Map<TaskId, Docker.ContainerInfo> }> {
    const { client, address, owner } = this.#parts;
    try {
      const all = await withTimeout(LIST_MS, async (abortSignal) => {
        const polled = await pollList<Docker.ContainerInfo>(address, LIST_PATH, abortSignal);
        return polled ?? client.listContainers({ all: true, filters: FILTERS, abortSignal });
      });
      if (!Array.isArray(all)) throw new Error("its answer is not a list of containers");
      const own = all.filter((container) => isOwn(container, owner));
      this.problem = null;
      this.#listedAsPaused = new Set(own.filter(({ State }) => State === "paused").map(taskOf));
      return { all, own: new Map(own.map((container) => [taskOf(container), container])) };
    } catch (error) {
      this.problem = `it cannot list its containers: ${textOf(error)}`;
      throw error;
    }
  }
}

function taskOf({ Labels }: Docker.ContainerInfo): TaskId {
  return taskId(Labels[TASK_LABEL] ?? "");
}

/** Reads a row with a text such as "Exited (3) 1 second ago" or "Up 1 hour (healthy)". */
function listedStatus(container: Docker.ContainerInfo): ContainerStatus {
  const note = /\((?:health: )?([^)]+)\)/u.exec(container.Status)?.[1];
  return statusFrom(taskOf(container), {
    Status: container.State,
    ExitCode: note,
    Health: { Status: note ?? "" },
  });
}
