import type { Millis } from "../../../lib/millis.ts";
import type { NodeId, TaskId } from "../../../state/ids.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import { isLive, type Task } from "../../../state/tasks/task.ts";
import { downAtMs, soonestDownAtMs } from "../failure-detector/down-deadline.ts";
import { describeDown } from "../failure-detector/down-reason.ts";
import { flapNote } from "../operator-log.ts";
import { FLAP_DAMPING_MS, SESSION_ALONE_MS, SESSION_MISSED_MS } from "../timing.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";
import type { Proposals } from "./proposals.ts";
import type { SessionTable } from "./worker-sessions.ts";
import { mayStillServe } from "../../../state/jobs/job.ts";
import type { Degradations } from "./degradations.ts";

/** Decides which nodes are down and which are ready again. */
export class NodeLiveness implements ManagerPart {
  readonly #context: ManagerContext;
  readonly #proposals: Proposals;
  readonly #sessions: SessionTable;
  readonly #degradations: Pick<Degradations, "looksSick">;
  /** The changes of liveness that are proposed but not applied yet. */
  readonly #inFlight: Map<NodeId, "ready" | "down"> = new Map();
  /** The nodes that have come back with another version of orch. That is not flapping. */
  readonly #upgraded: Set<NodeId> = new Set();
  /** The `livenessIndex` of each node's last note. A node may open many sessions while it waits. */
  readonly #noted: Map<NodeId, number> = new Map();

  constructor(
    context: ManagerContext,
    proposals: Proposals,
    sessions: SessionTable,
    degradations: Pick<Degradations, "looksSick">,
  ) {
    this.#degradations = degradations;
    this.#context = context;
    this.#proposals = proposals;
    this.#sessions = sessions;
  }

  upgraded(node: NodeId): void {
    this.#upgraded.add(node);
  }

  isGoingDown(node: NodeId): boolean {
    return this.#inFlight.get(node) === "down";
  }

  /** Declares those nodes down whose deadline has passed. */
  tick(now: Millis): void {
    const { self, detector, replica } = this.#context;
    const { nodes } = replica.state;
    const isReady = (observer: NodeId): boolean => nodes.get(observer)?.liveness === "ready";
    for (const { id, liveness } of nodes.values()) {
      if (liveness === "down" || id === self || this.#inFlight.has(id)) continue;
      if (detector.isRestarting(id, now)) continue;
      const own = { ...this.#sessions.evidence(id), sureSinceMs: detector.sureSinceMs(id, now) };
      if (now < soonestDownAtMs(own)) continue;
      const lostAtMs = detector.lost.get(id) ?? null;
      const evidence = { ...own, lostAtMs, ...detector.tallyOf(id, isReady, now) };
      if (now < downAtMs(evidence)) continue;
      const missing = evidence.suspicions.map(
        ({ observer }) => nodes.get(observer)?.name ?? observer,
      );
      this.#propose(id, "down", now, [], describeDown(evidence, missing, now));
    }
  }

  /**
   * Says whether a node runs, for a machine that wants to join in its place. A node that has
   * been silent for SESSION_ALONE_MS is declared down, even if it is expected to start or restart.
   */
  settle({ id, liveness }: NodeRecord, now: Millis): "runs" | "down" | "open" {
    const { session, expectedAtMs, managesSinceMs } = this.#sessions.evidence(id);
    if (session?.brokenAtMs === null && now - session.lastHeardMs < SESSION_MISSED_MS)
      return "runs";
    if (liveness === "down") return "down";
    const silentMs = now - (session?.lastHeardMs ?? expectedAtMs ?? managesSinceMs);
    if (silentMs >= SESSION_ALONE_MS && id !== this.#context.self)
      this.#propose(id, "down", now, [], "it is silent, and a new node joins from its address");
    return "open";
  }

  /**
   * Call this when a message came from a node with a session. If the node counts as down, it
   * becomes ready again, but a flapping node has to wait first. It does not wait if it runs the
   * last task of a service or a first start with data, because the wait would end that task.
   */
  heard(node: NodeId, now: Millis): void {
    const { state } = this.#context.replica;
    const record = state.nodes.get(node);
    if (record?.liveness !== "down" || this.#inFlight.has(node)) return;
    const downs = this.#upgraded.has(node) ? 0 : record.downs;
    const dampingMs = FLAP_DAMPING_MS[downs] ?? FLAP_DAMPING_MS.at(-1) ?? 0;
    const running = this.#sessions.stillRunning(node, state);
    const tasks = running.flatMap((id) => state.tasks.get(id) ?? []);
    const isLast = (task: Task): boolean =>
      mayStillServe(task, record, state.jobs.get(task.job)) &&
      !state
        .tasksOfJob(task.job)
        .some((other) => other.service === task.service && isPlaced(other));
    const unreplaced = tasks
      .filter(({ job, service, slot }) => !state.tasksOfSlot(job, service, slot).some(isPlaced))
      .map(({ id }) => id);
    const mustStay = (task: Task): boolean =>
      isLast(task) || (task.isPreparing === true && unreplaced.includes(task.id));
    if (this.#sessions.ageMs(node, now) >= dampingMs) this.#propose(node, "ready", now, running);
    else if (tasks.some(mustStay)) this.#propose(node, "ready", now, unreplaced);
    else if (this.#sessions.damp(node) && this.#noted.get(node) !== record.livenessIndex) {
      this.#noted.set(node, record.livenessIndex);
      this.#context.note(flapNote(record, dampingMs));
    }
  }

  #propose(
    node: NodeId,
    liveness: "ready" | "down",
    now: Millis,
    stillRunning: readonly TaskId[],
    reason = "",
  ): void {
    if (this.#inFlight.has(node)) return;
    const { state } = this.#context.replica;
    const unready = stillRunning.filter((id) => this.#sessions.isUnready(node, id, state));
    const health = unready.length > 0 && { unready };
    const isSick = stillRunning.length > 0 && this.#degradations.looksSick(node, now);
    const doubt = isSick && ({ looksSick: true } as const);
    const outcome = this.#proposals.propose(
      { kind: "node-liveness", node, liveness, stillRunning, reason, ...health, ...doubt },
      now,
      () => this.#inFlight.delete(node),
    );
    if (outcome.kind === "proposed") this.#inFlight.set(node, liveness);
    if (liveness === "ready") return;
    this.#sessions.delete(node);
    this.#upgraded.delete(node);
  }
}

function isPlaced(task: Task): boolean {
  return isLive(task) && task.node !== null;
}
