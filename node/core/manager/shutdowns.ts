import type { Millis } from "../../../lib/millis.ts";
import { hasHandedOver } from "../../../scheduler/maintenance/shutdown.ts";
import type { Command } from "../../../state/command.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";
import type { Proposals } from "./proposals.ts";

const LOOK_MS = 500;

interface Parts {
  readonly proposals: Proposals;
}

/** Tells each machine that shuts down when its tasks have moved. */
export class Shutdowns implements ManagerPart {
  readonly #context: ManagerContext;
  readonly #parts: Parts;
  #lookAtMs: Millis = 0;
  #inFlight = 0;

  constructor(context: ManagerContext, parts: Parts) {
    this.#context = context;
    this.#parts = parts;
  }

  tick(now: Millis): void {
    if (now < this.#lookAtMs || this.#inFlight > 0) return;
    this.#lookAtMs = now + LOOK_MS;
    const [{ state }, timeMs] = [this.#context.replica, this.#context.clock.at(now)];
    for (const node of state.nodes.values())
      if (node.shutdown?.phase === "moving" && hasHandedOver(state, node, timeMs))
        this.#propose({ kind: "node-handed-over", node: node.id }, now);
  }

  #propose(command: Command, now: Millis): void {
    const { kind } = this.#parts.proposals.propose(command, now, () => (this.#inFlight -= 1));
    if (kind === "proposed") this.#inFlight += 1;
  }
}
