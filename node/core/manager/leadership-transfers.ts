import { NONE } from "../../../consensus/message.ts";
import { fault } from "../../../lib/errors.ts";
import type { NodeId } from "../../../state/ids.ts";
import { answered } from "../message.ts";
import type { Response } from "../request.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";
import { isAvoided } from "../../../state/nodes/degradation.ts";

/**
 * Transfers leadership on request, and answers when another node leads or the transfer has failed.
 */
export class LeadershipTransfers implements ManagerPart {
  readonly #context: Pick<ManagerContext, "self" | "replica" | "send">;
  #waiting: { readonly from: NodeId; readonly id: number }[] = [];

  constructor(context: Pick<ManagerContext, "self" | "replica" | "send">) {
    this.#context = context;
  }

  /** `target`: the id or name of the next manager; null: the voter that is most up to date. */
  ask(from: NodeId, id: number, target: string | null): void {
    const { replica, self } = this.#context;
    const node = target === null ? undefined : replica.state.findNode(target);
    if (target !== null && node === undefined) {
      const reason = fault(
        "not-found",
        `There is no node ${target} in this cluster`,
        "See `orch node ls`.",
      );
      this.#answer(from, id, { kind: "refused", fault: reason });
      return;
    }
    if (node?.raftId === replica.raftId) {
      const index = replica.raft.appliedIndex;
      this.#answer(from, id, { kind: "ok", index, manager: self, body: { from: self } });
      return;
    }
    if (node !== undefined && isAvoided(node)) {
      const message = `Node ${node.name} is degraded, so it would give the leadership up again`;
      const hint = `Choose another node. If it is mended, first run \`orch node undrain ${node.name}\`.`;
      this.#answer(from, id, { kind: "refused", fault: fault("conflict", message, hint) });
      return;
    }
    const isBegun =
      node === undefined
        ? replica.transferLeadership()
        : replica.raft.transferLeader(node.raftId).kind === "begun";
    if (isBegun) {
      this.#waiting.push({ from, id });
      return;
    }
    const reason = fault(
      "conflict",
      node === undefined
        ? "There is no other voter that could take over"
        : `Node ${node.name} is not a voter`,
      "`orch cluster status` shows which nodes vote. A cluster of fewer than three nodes has one voter.",
    );
    this.#answer(from, id, { kind: "refused", fault: reason });
  }

  /**
   * Answers the waiting requests if the transfer has failed. Raft gives up a transfer after an
   * election timeout.
   */
  tick(): void {
    if (this.#waiting.length === 0 || this.#context.replica.raft.transferee !== NONE) return;
    // Clients do not retry automatically after a `conflict`. That is intended, because every
    // attempt delays writes.
    const reason = fault(
      "conflict",
      "The other voter did not take over in time, so this node remains the manager",
      "Choose another node. `orch node ls` shows which nodes are unreachable.",
    );
    this.#answerAll({ kind: "refused", fault: reason });
  }

  /**
   * Answers the waiting requests. This node no longer leads, so the transfer counts as successful.
   */
  resign(): void {
    const { self, replica } = this.#context;
    const index = replica.raft.appliedIndex;
    this.#answerAll({ kind: "ok", index, manager: null, body: { from: self } });
  }

  #answerAll(response: Response): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { from, id } of waiting) this.#answer(from, id, response);
  }

  #answer(to: NodeId, id: number, response: Response): void {
    this.#context.send(to, answered(id, response));
  }
}
