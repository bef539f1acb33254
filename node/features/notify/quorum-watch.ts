import { z } from "zod";
import { quorumAlarm } from "../../../conditions/notifications.ts";
import { plannedTest } from "../../../conditions/planned.ts";
import { type Problem, Sightings } from "../../../conditions/sightings.ts";
import { conditionSchema } from "../../../contract/conditions.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Notification, Receiver } from "../../../state/receivers.ts";
import type { UserCommand } from "../../core/request.ts";
import type { LocalNode } from "../../local-node.ts";

const READ_MS = 1_000;

/** Lets a log holder report a lost quorum, which no manager can do. */
export class QuorumWatch {
  readonly #local: Pick<LocalNode, "node" | "request">;
  readonly #isConnected: (node: NodeId) => boolean;
  /** What this node has told receivers, and the log does not know yet. */
  readonly #told: Map<string, Notification> = new Map();
  #sightings: Sightings | null = null;
  #problem: Problem | undefined;

  constructor(local: Pick<LocalNode, "node" | "request">, isConnected: (node: NodeId) => boolean) {
    this.#local = local;
    this.#isConnected = isConnected;
  }

  async look(): Promise<void> {
    const { manager, replica, timeMs } = this.#local.node;
    const read = { kind: "read", query: { kind: "conditions" }, stale: true } as const;
    const response = manager === null ? await this.#local.request(read, READ_MS) : null;
    const conditions = response?.kind === "ok" ? z.array(conditionSchema).parse(response.body) : [];
    const { state } = replica;
    const isPlanned: ReturnType<typeof plannedTest> = (condition) =>
      plannedTest({ state, conditions, isRestarting: () => false, timeMs })(condition);
    const lost = conditions.filter(({ code }) => code === "no-quorum");
    this.#sightings ??= new Sightings(timeMs);
    [this.#problem] = this.#sightings.look(lost, isPlanned, timeMs, state.dateOffsetMs);
  }

  /** Null unless this node should send one now. Of those that see each other, the first does. */
  alarmFor(row: Receiver): Notification | null {
    const { node } = this.#local;
    if (this.#problem === undefined || this.#told.has(row.name)) return null;
    const { id: self, name, clusterId, lastIndex } = node.local();
    if (node.memberList.others("holders").some((id) => id < self && this.#isConnected(id)))
      return null;
    const news = quorumAlarm(row, this.#problem, name, node.timeMs);
    // The log cannot grow now, so the id also outlasts a restart.
    return news && { ...news, id: `${clusterId}-after-${lastIndex}`, dateMs: node.dateMs };
  }

  noteTold(receiver: string, alarm: Notification): void {
    this.#told.set(receiver, alarm);
  }

  /** Call this when there is a manager again. `write` says whether the log has the command. */
  async handOver(
    receiver: string,
    write: (command: UserCommand) => Promise<boolean>,
  ): Promise<void> {
    const [told] = this.#told.get(receiver)?.problems ?? [];
    if (told === undefined) return;
    const { subject, code, severity, summary } = told;
    if (await write({ kind: "receiver-told", receiver, subject, code, severity, summary }))
      this.#told.delete(receiver);
  }
}
