import type { Millis } from "../../lib/millis.ts";
import type { NodeId } from "../../state/ids.ts";
import type { MemberList } from "./membership/member-list.ts";
import type { NodeMessage } from "./message.ts";
import { divergedFault, type Shutdown } from "./shutdown.ts";
import { AUDIT_MS } from "./timing.ts";

/** The hash of a replica's state at a log index. */
export interface StateMark {
  readonly index: number;
  readonly hash: string;
}

/** The nodes that have to stop. */
export interface AuditVerdict {
  readonly self: boolean;
  readonly others: readonly NodeId[];
}

const NOBODY: AuditVerdict = { self: false, others: [] };

/**
 * Compares the states of all log holders (etcd calls this the corruption check). The states must be
 * identical, but a bug or faulty memory can make them diverge, and snapshots would spread the
 * damage. The majority counts as right.
 */
export class StateAudit {
  readonly #marks: Map<number, string>;
  #sentMs: Millis = 0;
  #sentIndex = 0;
  /** For each node, whether the last state hash that it reported matched this manager's. */
  readonly #agrees: Map<NodeId, boolean> = new Map();

  /** `marks`: the hashes of this node's own state, by log index. */
  constructor(marks: Map<number, string>) {
    this.#marks = marks;
  }

  /**
   * Returns the mark to send to the manager now; null if there is no newer one or the last one was
   * sent too recently.
   */
  due(now: Millis): StateMark | null {
    if (now - this.#sentMs < AUDIT_MS) return null;
    const [index, hash] = [...this.#marks].at(-1) ?? [0, ""];
    if (index <= this.#sentIndex) return null;
    this.#sentMs = now;
    this.#sentIndex = index;
    return { index, hash };
  }

  /**
   * Compares another log holder's mark with this node's, and returns the nodes that have to stop.
   * `holders`: all other log holders.
   */
  heard(from: NodeId, mark: StateMark, holders: readonly NodeId[]): AuditVerdict {
    const own = this.#marks.get(mark.index);
    if (own === undefined || !holders.includes(from)) return NOBODY;
    this.#agrees.set(from, own === mark.hash);
    const known = holders.filter((id) => this.#agrees.has(id));
    const differing = known.filter((id) => this.#agrees.get(id) === false);
    const all = holders.length + 1;
    if (differing.length > all / 2) return { self: true, others: [] };
    const agreeing = known.length - differing.length + 1;
    if (agreeing <= all / 2) return NOBODY;
    // These nodes have to stop, so their old marks no longer count.
    for (const id of differing) this.#agrees.delete(id);
    return { self: false, others: differing };
  }
}

export interface AuditorContext {
  readonly self: NodeId;
  readonly marks: Map<number, string>;
  readonly memberList: MemberList;
  readonly shutdown: Shutdown;
  readonly send: (to: NodeId, message: NodeMessage) => void;
}

/**
 * Sends this node's marks to the manager. If this node is the manager, it tells nodes whose state
 * differs to stop.
 */
export class StateAuditor {
  readonly #context: AuditorContext;
  readonly #audit: StateAudit;

  constructor(context: AuditorContext) {
    this.#context = context;
    this.#audit = new StateAudit(context.marks);
  }

  tick(manager: NodeId | null, now: Millis): void {
    if (manager === null || manager === this.#context.self) return;
    const mark = this.#audit.due(now);
    if (mark !== null) this.#context.send(manager, { kind: "state-mark", ...mark });
  }

  /** `manager`: the node that manages, as far as this node knows. */
  heard(
    from: NodeId,
    message: Extract<NodeMessage, { kind: "state-mark" | "state-differs" }>,
    manager: NodeId | null,
  ): void {
    const { self, memberList, shutdown, send } = this.#context;
    if (message.kind === "state-differs") {
      shutdown.finish({ kind: "stop", fault: divergedFault(message.index) });
      return;
    }
    if (manager !== self) return;
    const wrong = this.#audit.heard(from, message, memberList.others("holders"));
    for (const id of wrong.others) send(id, { kind: "state-differs", index: message.index });
    if (wrong.self) shutdown.finish({ kind: "stop", fault: divergedFault(message.index) });
  }
}
