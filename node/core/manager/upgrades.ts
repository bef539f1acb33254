import type { Millis } from "../../../lib/millis.ts";
import { type Upgrade, unfinishedFault } from "../../../state/feature-level.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { NodeFacts, NodeRecord } from "../../../state/nodes/node-record.ts";
import type { Outcome } from "../../../state/outcome.ts";
import type { ManagerContext } from "./part.ts";
import type { Proposals } from "./proposals.ts";
import type { SessionTable } from "./worker-sessions.ts";
import { withoutNewer } from "../../../state/schemas/levels.ts";
import { nodeFactsSchema } from "../../../state/schemas/nodes/node.ts";

/**
 * Knows which feature level each node supports, and raises the cluster's level on request.
 *
 * Until then, the record of an upgraded node keeps the cluster's level, because the node may still
 * go back to the previous release.
 */
export class Upgrades {
  readonly #replica: ManagerContext["replica"];
  readonly #detector: ManagerContext["detector"];
  readonly #proposals: Proposals;
  readonly #sessions: SessionTable;
  /** The facts with which nodes opened their sessions, if they exceed the cluster's level. */
  readonly #ahead: Map<NodeId, NodeFacts> = new Map();
  /** The level that is proposed but not applied yet, or 0. */
  #proposedLevel = 0;

  constructor({ replica, detector }: ManagerContext, proposals: Proposals, sessions: SessionTable) {
    this.#replica = replica;
    this.#detector = detector;
    this.#proposals = proposals;
    this.#sessions = sessions;
  }

  /** Notes the facts that a node reports, and returns those that its record is to have. */
  factsToRecord(node: NodeId, reported: NodeFacts): NodeFacts {
    const { featureLevel } = this.#replica.state;
    // The manager's own facts have not passed the network, which leaves out what is too new.
    const facts = withoutNewer<NodeFacts>(nodeFactsSchema, reported, featureLevel) ?? reported;
    if (facts.featureLevel > featureLevel) this.#ahead.set(node, facts);
    else this.#ahead.delete(node);
    const allowed = Math.max(featureLevel, this.#proposedLevel);
    return facts.featureLevel > allowed ? { ...facts, featureLevel: allowed } : facts;
  }

  /** Null if no member is known to support more than the cluster's level. */
  get pending(): Upgrade | null {
    if (this.#ahead.size === 0) return null;
    const { nodes, featureLevel } = this.#replica.state;
    const members = [...nodes.values()];
    const level = Math.max(...members.map((node) => this.#levelOf(node)));
    if (level <= featureLevel) return null;
    const names = (isMeant: (node: NodeRecord) => boolean): string[] =>
      members.flatMap((node) => (isMeant(node) ? [node.name] : [])).toSorted();
    return {
      level,
      outdated: names((node) => this.#isHeard(node) && this.#levelOf(node) < level),
      unheard: names((node) => !this.#isHeard(node)),
    };
  }

  /** Raises the level if all members support it. `settled` gets null if it is too early to say. */
  finalize(now: Millis, settled: (outcome: Outcome | null) => void): void {
    const { nodes, featureLevel } = this.#replica.state;
    // Such a node will soon open its session with a new manager, or be declared down.
    const isAwaited = (node: NodeRecord): boolean =>
      node.liveness === "ready" &&
      !this.#isHeard(node) &&
      !this.#detector.isRestarting(node.id, now);
    if (this.#proposedLevel > 0 || [...nodes.values()].some(isAwaited)) return settled(null);
    const upgrade = this.pending;
    if (upgrade === null) return settled({ kind: "done", changed: false, version: null });
    if (upgrade.outdated.length + upgrade.unheard.length > 0)
      return settled({ kind: "refused", fault: unfinishedFault(upgrade, featureLevel) });
    this.#raise(upgrade.level, now, settled);
  }

  #raise(level: number, now: Millis, settled: (outcome: Outcome | null) => void): void {
    for (const [node, facts] of this.#ahead) {
      // The log may not take all at once, so each try goes on where the last one has ended.
      if ((this.#replica.state.nodes.get(node)?.featureLevel ?? level) >= level) continue;
      const proposal = this.#proposals.propose({ kind: "node-facts", node, facts }, now);
      if (proposal.kind === "refused") return settled(null);
    }
    const proposal = this.#proposals.propose({ kind: "feature-level", level }, now, (outcome) => {
      this.#proposedLevel = 0;
      settled(outcome);
    });
    if (proposal.kind === "refused") return settled(null);
    this.#proposedLevel = level;
  }

  #levelOf({ id }: NodeRecord): number {
    return this.#ahead.get(id)?.featureLevel ?? this.#replica.state.featureLevel;
  }

  /** A node whose stream has broken may come back with another version. */
  #isHeard({ id, liveness }: NodeRecord): boolean {
    return liveness === "ready" && this.#sessions.evidence(id).session?.brokenAtMs === null;
  }
}
