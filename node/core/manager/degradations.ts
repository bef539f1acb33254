import { isVoter } from "../../../consensus/membership.ts";
import { NONE } from "../../../consensus/message.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { NodeId } from "../../../state/ids.ts";
import { isAvoided, isDegraded, type Symptom } from "../../../state/nodes/degradation.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import type { ConditionCache } from "../views/condition-cache.ts";
import { diagnose, type Patient } from "../vitals/diagnosis.ts";
import { treatments } from "../vitals/treatment.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";
import type { Proposals } from "./proposals.ts";

const LOOK_MS = 500;
/** A report counts for this long, because the beats of a sick node may be held up. */
const REPORT_MS = 10_000;
/** An overload or a bad link is told after this time. A sick node at its end is found sooner. */
const UNBLAMED_MS = 30_000;
/** Writes wait during a transfer of leadership, so a failed one is not repeated at once. */
const TRANSFER_MS = 4_000;

interface Parts {
  readonly proposals: Proposals;
  readonly conditions: Pick<ConditionCache, "diagnosed">;
}

/** Records which nodes are degraded, and gives up the leadership if this node is. */
export class Degradations implements ManagerPart {
  readonly #context: ManagerContext;
  readonly #parts: Parts;
  readonly #reports: Map<NodeId, { readonly symptoms: readonly Symptom[]; readonly atMs: Millis }> =
    new Map();
  /** When each degraded node was last sick or down. A new manager begins the calm times anew. */
  #sickAtMs: ReadonlyMap<NodeId, Millis> = new Map();
  /** When there was last no overload, and no bad link. */
  readonly #clearAtMs: Record<"overloaded" | "badLinks", Millis>;
  #lookAtMs: Millis = 0;
  #transferAtMs: Millis = 0;
  #inFlight = 0;

  constructor(context: ManagerContext, parts: Parts, now: Millis) {
    this.#context = context;
    this.#parts = parts;
    this.#clearAtMs = { overloaded: now, badLinks: now };
  }

  reported(from: NodeId, symptoms: readonly Symptom[] | undefined, now: Millis): void {
    if (symptoms === undefined) this.#reports.delete(from);
    else this.#reports.set(from, { symptoms, atMs: now });
  }

  /** Whether the node is sick now. That need not have lasted, so it may not be degraded yet. */
  looksSick(node: NodeId, now: Millis): boolean {
    if (this.#reports.size === 0 || this.#context.replica.state.degradedPolicy !== "treat")
      return false;
    return diagnose(this.#patients(now), 0).sick.has(node);
  }

  #patients(now: Millis): readonly Patient[] {
    const [{ nodes }, { detector }] = [this.#context.replica.state, this.#context];
    const isReady = (id: NodeId): boolean => nodes.get(id)?.liveness === "ready";
    return Array.from(nodes.values(), (node) => ({
      observers: () => detector.tallyOf(node.id, isReady, now).observers,
      id: node.id,
      isWorker: isWorker(node),
      isReady: node.liveness === "ready",
      symptoms: this.#reports.get(node.id)?.symptoms ?? [],
    }));
  }

  tick(now: Millis): void {
    if (now < this.#lookAtMs) return;
    this.#lookAtMs = now + LOOK_MS;
    for (const [id, { atMs }] of this.#reports)
      if (now - atMs > REPORT_MS) this.#reports.delete(id);
    const [{ state }, { clock, self }] = [this.#context.replica, this.#context];
    const diagnosis = diagnose(this.#reports.size > 0 ? this.#patients(now) : []);
    const lasting = (key: "overloaded" | "badLinks"): (typeof diagnosis)[typeof key] => {
      if (diagnosis[key].size === 0) this.#clearAtMs[key] = now;
      return now - this.#clearAtMs[key] >= UNBLAMED_MS ? diagnosis[key] : new Map();
    };
    const unblamed = { overloaded: lasting("overloaded"), badLinks: lasting("badLinks") };
    const nodes = [...state.nodes.values()];
    this.#sickAtMs = new Map(
      nodes.filter(isDegraded).map(({ id, liveness }) => {
        const isCalm = liveness === "ready" && !diagnosis.sick.has(id);
        return [id, isCalm ? (this.#sickAtMs.get(id) ?? now) : now];
      }),
    );
    const calm = [...this.#sickAtMs].flatMap(([id, atMs]) => (now - atMs > REPORT_MS ? id : []));
    this.#parts.conditions.diagnosed(unblamed, new Set(calm));
    const commands = treatments({
      nodes,
      sick: diagnosis.sick,
      isOverloaded: unblamed.overloaded.size > 0,
      calmMs: (id) => now - (this.#sickAtMs.get(id) ?? now),
      mayTreat: state.degradedPolicy === "treat",
      timeMs: clock.at(now),
    });
    for (const command of this.#inFlight > 0 ? [] : commands) {
      const { kind } = this.#parts.proposals.propose(command, now, () => (this.#inFlight -= 1));
      this.#inFlight += Number(kind === "proposed");
    }
    // A manager whose disk stalls may never apply its own verdict.
    const own = commands.find(({ node }) => node === self) ?? state.nodes.get(self);
    if (own !== undefined && isAvoided(own)) this.#handOver(now);
  }

  #handOver(now: Millis): void {
    const { raft, state } = this.#context.replica;
    if (now < this.#transferAtMs || raft.role !== "leader" || raft.transferee !== NONE) return;
    const heirs = [...state.nodes.values()].filter(
      (node) =>
        node.id !== this.#context.self &&
        node.liveness === "ready" &&
        !isDegraded(node) &&
        !node.leaving &&
        node.shutdown === undefined &&
        isVoter(raft.membership, node.raftId),
    );
    // Each try goes to another voter.
    const heir = heirs[Math.floor(now / TRANSFER_MS) % Math.max(1, heirs.length)];
    if (heir === undefined || raft.transferLeader(heir.raftId).kind !== "begun") return;
    this.#transferAtMs = now + TRANSFER_MS;
    this.#context.note(`This node is degraded, so it asks ${heir.name} to become the manager`);
  }
}
