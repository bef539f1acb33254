import type { Millis } from "../../../lib/millis.ts";
import { type Command, type Envelope, renewsJoinSecret } from "../../../state/command.ts";
import type { Outcome, StateEvent } from "../../../state/outcome.ts";
import { commandSchema } from "../../../state/schemas/command.ts";
import { withoutNewer } from "../../../state/schemas/levels.ts";
import type { AppliedEntry, Replica } from "../replica.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";

/**
 * Receives the outcome of a proposed command. Null: the outcome is not known, because this node no
 * longer leads. The command may still be applied.
 */
export type Settled = (outcome: Outcome | null, events: readonly StateEvent[]) => void;

/** The idempotency key of the request that caused a command, and who has sent it. */
export type RequestKey = Pick<Envelope, "key" | "since" | "token" | "adminOn">;

/** The refusal of a command that needs a higher feature level than the cluster has. */
const TOO_EARLY = { kind: "refused", reason: "too-early" } as const;

const NO_KEY: RequestKey = { key: null, since: null };

/**
 * Proposes the manager's commands and reports each outcome to the part that proposed the command.
 */
export class Proposals implements ManagerPart {
  readonly #context: Pick<ManagerContext, "replica" | "settings" | "clock">;
  /**
   * The proposed commands, by log index. If the entry applied at that index has another term, it is
   * a different entry.
   */
  readonly #waiting: Map<number, { readonly term: number; readonly settled: Settled }> = new Map();

  constructor(context: Pick<ManagerContext, "replica" | "settings" | "clock">) {
    this.#context = context;
  }

  /**
   * Proposes a command. Calls `settled` once if the command was proposed, and never if it was
   * refused. Every command passes here, so this keeps the log within the cluster's feature level:
   * a user's command with a newer part is refused, and any other loses its newer fields.
   */
  propose(
    wanted: Command,
    now: Millis,
    settled: Settled = () => {},
    request: RequestKey = NO_KEY,
  ): ReturnType<Replica["propose"]> | typeof TOO_EARLY {
    const { replica, settings, clock } = this.#context;
    const { featureLevel } = replica.state;
    const command = withoutNewer<Command>(commandSchema, wanted, featureLevel);
    if (command === null || (request.key !== null && command !== wanted)) return TOO_EARLY;
    const renewal = renewsJoinSecret(command.kind) ? { joinSecret: settings.newJoinSecret() } : {};
    const isNewKey = command.kind === "member-secret-renew";
    const newKey = isNewKey && { memberSecret: settings.newJoinSecret() };
    const stamp = clock.stamp(replica.state, now);
    const outcome = replica.propose({ command, ...request, ...stamp, ...renewal, ...newKey });
    if (outcome.kind === "proposed") {
      clock.proposed(stamp, replica.state);
      this.#waiting.set(outcome.index, { term: outcome.term, settled });
    }
    return outcome;
  }

  applied(entry: AppliedEntry): void {
    const waiting = this.#waiting.get(entry.index);
    if (waiting === undefined) return;
    this.#waiting.delete(entry.index);
    waiting.settled(waiting.term === entry.term ? entry.outcome : null, entry.events);
  }

  resign(): void {
    for (const { settled } of this.#waiting.values()) settled(null, []);
    this.#waiting.clear();
  }
}
