import type { Millis } from "../../../lib/millis.ts";
import { busyTakeOvers } from "../../../state/data/take-overs.ts";
import { dueRequests } from "../../../scheduler/data/due.ts";
import { dueSteps } from "../../../scheduler/data/steps.ts";
import type { Command } from "../../../state/command.ts";
import { nodeOfDropped } from "../../../state/data/kept.ts";
import { ordersOf } from "../../../state/data/orders.ts";
import { type DataReport, openOperations } from "../../../state/data/records.ts";
import { watchedBy } from "../../../state/data/watches.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { causeOf } from "../views/reason.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";
import type { Proposals } from "./proposals.ts";
import type { SessionTable } from "./worker-sessions.ts";
import type { Witness } from "../../../scheduler/data/empty-starts.ts";
import { openComparisons } from "../../../state/data/comparisons.ts";
import { nodesOfSet } from "../../../state/data/mirror-sets.ts";

/** How often deadlines are checked. Schedules are checked less often the more data there is. */
const LOOK_MS = 1_000;
const LOOK_MS_PER_VOLUME = 10;
/** A scheduled request that was refused would be refused again. */
const REFUSED_MS = 60_000;

/**
 * Proposes the steps of operations on data, clones and take-overs, the results of their orders, and
 * scheduled requests.
 */
export class DataOperations implements ManagerPart {
  readonly #context: ManagerContext;
  readonly #proposals: Proposals;
  readonly #sessions: SessionTable;
  /** Until when each command is not proposed again. */
  readonly #blockedUntilMs: Map<string, Millis> = new Map();
  #busyNodes: readonly NodeId[] = [];
  #seenChanges = "";
  #stepAtMs: Millis = 0;
  #dueAtMs: Millis = 0;

  constructor(context: ManagerContext, proposals: Proposals, sessions: SessionTable) {
    this.#context = context;
    this.#proposals = proposals;
    this.#sessions = sessions;
  }

  applied(): void {
    this.#stepAtMs = 0;
  }

  tick(now: Millis): void {
    const {
      replica: { state },
      clock,
    } = this.#context;
    this.#step(now);
    if (now < this.#dueAtMs) return;
    this.#dueAtMs = now + LOOK_MS + LOOK_MS_PER_VOLUME * state.volumes.size;
    for (const [key, untilMs] of this.#blockedUntilMs)
      if (untilMs <= now) this.#blockedUntilMs.delete(key);
    const witness: Witness = {
      managedMs: now - this.#sessions.evidence(this.#context.self).managesSinceMs,
      isSeen: ({ node, id }) => node !== null && this.#sessions.isRunning(node, id),
    };
    for (const command of dueRequests(state, clock.at(now), witness))
      this.#propose(JSON.stringify(command), command, now);
  }

  /** Call this after entries were applied. A service may be down, so nothing waits for a tick. */
  settle(now: Millis): void {
    const { state } = this.#context.replica;
    const compared = openComparisons(state).flatMap(({ open }) => open);
    const sets = [...state.mirrorSets.values()];
    // A mirror gets the images of each new version.
    const versions = sets.map(({ job }) => state.jobs.get(job)?.version);
    const changes = `${state.dataChanges} ${compared.map(({ id }) => id).join()} ${versions.join()}`;
    if (changes === this.#seenChanges) return;
    this.#seenChanges = changes;
    const acting = openOperations(state)
      .flatMap(({ source, targets }) => targets.concat(source ?? []))
      .concat([...busyTakeOvers(state), ...compared].map(({ node }) => node))
      .concat(sets.flatMap(nodesOfSet));
    const busy = [...new Set([...acting, ...state.keptData.terms(nodeOfDropped).map(nodeId)])];
    for (const node of [...this.#busyNodes, ...busy]) this.#sessions.touch(node);
    this.#busyNodes = busy;
    this.#step(now);
  }

  /** A node repeats each result until its order is withdrawn. */
  reported(node: NodeId, reports: readonly DataReport[], now: Millis): void {
    const { state } = this.#context.replica;
    const orders = new Set(ordersOf(state, node).map(({ id }) => id));
    for (const { order, result } of reports)
      if (result !== undefined && (orders.has(order) || watchedBy(state, node, order)))
        this.#propose(`${node} ${order}`, { kind: "data-result", node, order, result }, now);
  }

  /** One step at a time, because each choice of a node must see the one before. */
  #step(now: Millis): void {
    if (now < this.#stepAtMs || this.#blockedUntilMs.has("step")) return;
    this.#stepAtMs = now + LOOK_MS;
    const {
      replica: { state },
      clock,
      self,
    } = this.#context;
    const [step] = dueSteps({ state, now: clock.at(now), manager: self, describe: causeOf });
    if (step !== undefined) this.#propose("step", step, now);
  }

  #propose(key: string, command: Command, now: Millis): void {
    if (this.#blockedUntilMs.has(key)) return;
    const { kind } = this.#proposals.propose(command, now, (outcome) => {
      if (outcome?.kind === "refused") this.#blockedUntilMs.set(key, now + REFUSED_MS);
      else this.#blockedUntilMs.delete(key);
    });
    if (kind === "proposed") this.#blockedUntilMs.set(key, Infinity);
  }
}
