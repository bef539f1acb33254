import type { NodeId } from "../../../state/ids.ts";
import type { Refusal } from "./connection-protector.ts";

/**
 * How often refusals by the same member are logged. This node dials that member every two seconds,
 * so logging each refusal would fill the log.
 */
const REPEAT_MS = 300_000;

const REASONS: Readonly<Record<Refusal, string>> = {
  "wrong-cluster": "it belongs to another cluster",
  "token-refused":
    "it refuses this node, which may have been removed from the cluster while it was off",
  worker: "it is a worker that does not know this node",
  "not-proven": "it cannot prove that it belongs to the cluster",
};

/**
 * Logs which members this node cannot connect to because of a refusal, and the reason. The operator
 * should know, because this node may have been removed while it was off.
 */
export class RefusalLog {
  readonly #log: (line: string) => void;
  readonly #loggedAtMs = new Map<NodeId, number>();

  constructor(log: (line: string) => void) {
    this.#log = log;
  }

  add(by: NodeId, refusal: Refusal, nowMs: number): void {
    const beforeMs = this.#loggedAtMs.get(by);
    if (beforeMs !== undefined && nowMs - beforeMs < REPEAT_MS) return;
    this.#loggedAtMs.set(by, nowMs);
    this.#log(`Cannot connect to node ${by}: ${REASONS[refusal]}`);
  }
}
