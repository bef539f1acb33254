import type { NodeId } from "../../state/ids.ts";
import type { Decision, Exclusion, Tie } from "../../state/tasks/reason.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Task, TaskPort } from "../../state/tasks/task.ts";
import { DECISION_NODES } from "./decision.ts";
import { exclusionOf, fits, type NoNodeFits } from "./filter.ts";
import type { NodeDraft } from "./node-draft.ts";
import type { NodePool } from "./node-pool.ts";
import type { Ranking } from "./ranking.ts";
import { Replicas } from "./replicas.ts";
import { Scan } from "./scan.ts";

export interface Placement {
  readonly node: NodeId;
  readonly nodeName: string;
  readonly ports: readonly TaskPort[];
  readonly decision: Decision | Tie;
}

/**
 * The rating of a node that fits. The lowest wins. If the service has failed on the node, the
 * rating is the time of that failure. Null means that the task must not be placed there.
 */
export type Rating = number | null;
export const BEST = -3;
export const SPARE = -2;
export const DEGRADED = -1;

/** Chooses nodes for one service by filters and scores alone. */
export class NodeChoice {
  readonly replicas: Replicas;
  readonly #pool: NodePool;
  readonly #service: ServiceSpec;
  #ranking: Ranking | null = null;
  #drainedHome: NodeDraft | null = null;

  constructor(pool: NodePool, service: ServiceSpec, slots: Iterable<readonly Task[]> | Replicas) {
    this.#pool = pool;
    this.#service = service;
    this.replicas = slots instanceof Replicas ? slots : new Replicas(slots);
  }

  /** The ranking as it is now. Do not keep it. */
  get ranking(): Ranking {
    this.#ranking ??= this.#pool.rankingOf(this.#service);
    this.#ranking.update(this.replicas);
    return this.#ranking;
  }

  fits(draft: NodeDraft): boolean {
    return fits(draft, this.#service, this.replicas.live.get(draft.record.id));
  }

  /** Returns why the node cannot take a task that is tied to it, or null if it can. */
  exclusionOf(draft: NodeDraft): Exclusion | null {
    const replicas = this.replicas.live.get(draft.record.id);
    return exclusionOf(draft, this.#service, replicas, draft === this.#drainedHome);
  }

  /** Calls `place`. Meanwhile, the drain of `home` does not exclude a task that is tied to it. */
  despiteDrain<T>(home: NodeDraft, place: () => T): T {
    this.#drainedHome = home;
    const result = place();
    this.#drainedHome = null;
    return result;
  }

  explainNoFit(): NoNodeFits {
    return this.ranking.explainNoFit();
  }

  /** Whether the node fits, and no other one is better by the terms before `busy`. */
  isAmongBest(draft: NodeDraft): boolean {
    if (!this.fits(draft)) return false;
    const order = this.#scan() ?? this.ranking;
    const own = order.figuresOf(draft).slice(0, order.termNames.indexOf("busy"));
    const best = order.figuresOf(order.best ?? draft);
    return own.every((figure, i) => figure === best[i]);
  }

  /** Places a task on the best of the nodes with the lowest rating. Null if there is none. */
  takeBest(rate: (draft: NodeDraft) => Rating): Placement | null {
    const scan = this.#scan();
    if (scan?.best !== undefined && rate(scan.best) === BEST)
      return this.take(scan.best, scan.decision());
    const { ranking } = this;
    const seen: NodeDraft[] = [];
    let lowest = Infinity;
    let avoided = -1;
    ranking.inOrder((draft) => {
      const rating = lowest === BEST ? null : rate(draft);
      if (rating !== null && rating < lowest) {
        lowest = rating;
        avoided = seen.length;
      }
      seen.push(draft);
      return lowest !== BEST || seen.length < DECISION_NODES;
    });
    const chosen = seen[avoided];
    if (chosen === undefined) return null;
    const listed = avoided === 0 ? seen : [chosen, ...seen.toSpliced(avoided, 1)];
    const decision = ranking.decision(listed.slice(0, DECISION_NODES));
    return this.take(chosen, avoided === 0 ? decision : { ...decision, avoided });
  }

  /** Looks at the nodes as they are now. Null if the ranking is the faster way. */
  #scan(): Scan | null {
    const order = this.#ranking ?? this.#pool.scanOrRanking(this.#service, this.replicas);
    if (order instanceof Scan) return order;
    this.#ranking = order;
    return null;
  }

  /** Reserves on a node what one more task needs. */
  take(draft: NodeDraft, decision: Decision | Tie): Placement {
    const { id, name } = draft.record;
    const ports = draft.choosePorts(this.#service) ?? [];
    draft.take(this.#service, ports);
    this.replicas.add(id);
    return { node: id, nodeName: name, ports, decision };
  }
}
