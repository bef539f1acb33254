import { Repeated } from "../../../io/repeated.ts";
import { messageOf } from "../../../lib/errors.ts";
import { onPulse } from "../../../runtime/pulse.ts";
import {
  dueVerification,
  openVerification,
  verificationName,
} from "../../../state/clones/proofs.ts";
import type { Clone } from "../../../state/data/clones.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { LocalNode } from "../../local-node.ts";
import { MANAGER_MS } from "../backups/context.ts";
import type { Repositories } from "../backups/repositories.ts";
import type { TaskAccess } from "./probes.ts";
import { pause } from "../../../io/waits.ts";

const LOOK_MS = { busy: 1_000, idle: 5_000, failed: 60_000 } as const;

interface Parts extends TaskAccess {
  readonly loop: Pick<LocalNode, "node" | "request">;
  readonly repositories: Pick<Repositories, "ask">;
  readonly log: (line: string) => void;
}

/** While this node is the manager, begins the scheduled verifications and checks their clones. */
export class Verifier {
  readonly #parts: Parts;
  readonly #stopped: AbortController = new AbortController();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Returns a function that ends the work. */
  start(): () => void {
    const look = (): Promise<number> =>
      this.#look().catch((error: unknown) => {
        this.#parts.log(`Cannot verify a backup now: ${messageOf(error)}`);
        return LOOK_MS.failed;
      });
    const looks = new Repeated(look, onPulse);
    looks.runWithin(LOOK_MS.idle);
    return () => {
      looks.stop();
      this.#stopped.abort();
    };
  }

  async #look(): Promise<number> {
    const { isManager, replica, timeMs } = this.#parts.loop.node;
    if (!isManager) return LOOK_MS.idle;
    const open = openVerification(replica.state);
    if (open?.phase === "check") await this.#check(open);
    if (open !== undefined) return LOOK_MS.busy;
    const due = dueVerification(replica.state, timeMs);
    if (due === undefined) return LOOK_MS.idle;
    const input = { name: verificationName(due.job, due.target), target: due.target };
    const task = { kind: "clone", purpose: "verify", of: due.job, input } as const;
    const { signal } = this.#stopped;
    await Array.fromAsync(
      this.#parts.repositories.ask({ ...task, key: crypto.randomUUID() }, signal),
    );
    return LOOK_MS.busy;
  }

  async #check(clone: Clone): Promise<void> {
    const [{ loop }, { name: job, index }] = [this.#parts, clone];
    const over = new AbortController();
    const signal = AbortSignal.any([over.signal, this.#stopped.signal]);
    const stateOf = (): ClusterState => {
      const { isManager, replica } = loop.node;
      const latest = replica.state.clones.get(job);
      if (!isManager || latest?.index !== index || latest.phase !== "check") over.abort();
      signal.throwIfAborted();
      return replica.state;
    };
    const [{ checkClone }, { probesOf }] = [
      await import("./check.ts"),
      await import("./probes.ts"),
    ];
    try {
      const failure = await checkClone(clone, {
        probes: probesOf(this.#parts, signal),
        state: stateOf,
        pause: (waitMs) => pause(waitMs, signal),
        nowMs: () => loop.node.timeMs,
      });
      signal.throwIfAborted();
      const command = { kind: "clone-remove", job, check: { index, failure } } as const;
      await loop.request({ kind: "write", key: crypto.randomUUID(), command }, MANAGER_MS);
    } catch (error) {
      // The next manager begins the check anew.
      if (!signal.aborted) throw error;
    }
  }
}
