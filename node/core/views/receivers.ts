import type { ReceiverView } from "../../../contract/receivers.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { inOrder } from "./answer.ts";
import { dateOf, dateOrNull } from "./date.ts";

export function listReceivers(state: ClusterState, timeMs: Millis): readonly ReceiverView[] {
  return inOrder(state.receivers.values()).map((row) => ({
    name: row.name,
    kind: row.kind,
    host: row.host,
    delayMs: row.delayMs,
    ...(row.topics && { topics: row.topics }),
    mutedUntil: row.mutedUntilMs > timeMs ? dateOf(row.mutedUntilMs, state) : null,
    waiting: row.outbox.length,
    deliveredAt: row.kind === "heartbeat" ? null : dateOrNull(row.deliveredAtMs, state),
    failure: row.failure,
  }));
}
