import type { Manifest } from "../../../contract/artifacts.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import { askManager, noManager } from "../../ask-manager.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Asker } from "../../network/peers/request.ts";
import type { Artifacts } from "./artifacts.ts";
import { heldOf, type Situation } from "./plan.ts";
import { type Wants, wantsOf } from "./wants.ts";
import { isWorker } from "../../../state/nodes/role.ts";

/** How often all nodes are asked. A former log holder may still have copies. */
const CENSUS_MS = 3_600_000;
const MANAGER_MS = 20_000;

export interface Stock extends Pick<Situation, "held" | "holders" | "unwilling"> {
  /** False if a log holder is late or not ready, so that it must be asked again soon. */
  readonly isWhole: boolean;
}

/** On the manager, finds out which artifacts the jobs name, and which ones the nodes have. */
export class Inventory {
  readonly #self: NodeId;
  readonly #local: LocalNode;
  readonly #artifacts: Artifacts;
  /** The nodes that had an artifact when they were last asked, or may have got one since. */
  readonly #having = new Set<NodeId>();
  #censusMs = 0;

  constructor(self: NodeId, local: LocalNode, artifacts: Artifacts) {
    this.#self = self;
    this.#local = local;
    this.#artifacts = artifacts;
  }

  /** Whether it is time to ask all nodes. */
  get isCensusDue(): boolean {
    return performance.now() >= this.#censusMs;
  }

  /** Without the workers, because what they claim to have must never run elsewhere. */
  get readyNodes(): readonly NodeRecord[] {
    const { nodes } = this.#local.node.replica.state;
    return [...nodes.values()].filter((node) => node.liveness === "ready" && !isWorker(node));
  }

  /** Call this while another node is the manager. */
  forget(): void {
    this.#censusMs = 0;
    this.#having.clear();
  }

  /** Call this when a node may have got an artifact. */
  include(node: NodeId): void {
    this.#having.add(node);
  }

  /** Puts a question to the manager. Throws OrchError. */
  askManager<Asked, Answer>(asker: Asker<Asked, Answer>, asked: Asked): Promise<Answer> {
    const signal = AbortSignal.timeout(MANAGER_MS);
    return askManager(this.#local, (manager) => asker.one(manager, asked, signal), { signal });
  }

  /** The state of a new manager may be behind, and what it lacks would be deleted. */
  async wants(): Promise<Wants> {
    const query = { kind: "node", node: this.#self } as const;
    const response = await this.#local.request({ kind: "read", query, stale: false }, MANAGER_MS);
    if (response.kind === "refused" || !this.#local.node.isManager) throw noManager();
    return wantsOf(this.#local.node.replica.state);
  }

  /** Asks the log holders and the nodes that had something. A census asks all nodes. */
  async stock(isCensus: boolean): Promise<Stock> {
    const { holders } = this.#artifacts;
    const ready = this.readyNodes.map(({ id }) => id);
    const others = ready.filter((id) => isCensus || this.#having.has(id));
    if (isCensus) this.#censusMs = performance.now() + CENSUS_MS;
    const answers = await this.#artifacts.ask([...holders, ...others], { only: null, blobs: [] });
    for (const [node, { manifests }] of answers)
      if (manifests.length === 0) this.#having.delete(node);
      else this.#having.add(node);
    return stockOf(answers, holders, ready);
  }
}

export function stockOf(
  answers: ReadonlyMap<NodeId, { manifests: readonly Manifest[]; mayHold: boolean }>,
  logHolders: readonly NodeId[],
  ready: readonly NodeId[],
): Stock {
  return {
    held: heldOf(answers.entries().map(([node, { manifests }]) => [node, manifests])),
    holders: logHolders.filter((id) => answers.get(id)?.mayHold),
    unwilling: [...answers].flatMap(([id, { mayHold }]) => (mayHold ? [] : id)),
    isWhole: logHolders.every((id) => answers.has(id) && ready.includes(id)),
  };
}
