import type { FailoverView, ProxyView } from "../../../../contract/ingress.ts";
import { Repeated } from "../../../../io/repeated.ts";
import { ERRORS, faultOf } from "../../../../lib/errors.ts";
import type { StateEvent } from "../../../../state/outcome.ts";
import type { LocalNode } from "../../../local-node.ts";
import type { IngressRecords, RecordKind } from "../records.ts";
import {
  failed,
  type HookFacts,
  type HookRecord,
  hookRecordSchema,
  hookStep,
  isHookJob,
  wishOf,
} from "./hook-step.ts";
import { failoverView, PATIENCE_MS } from "./verdict.ts";

const RETRY_MS = 1_000;
const HOOK: RecordKind<HookRecord> = { name: "hook", schema: hookRecordSchema };
const ID = "run";

/** The manager's part: it carries out the hook's steps, which the next manager can continue. */
export class FailoverManager {
  readonly #local: Pick<LocalNode, "node">;
  readonly #records: IngressRecords;
  readonly #steps: Repeated = new Repeated(() => this.#step().catch(() => RETRY_MS));
  #surveyed: { readonly term: number; readonly proxies: readonly ProxyView[] } | null = null;
  #seen = { version: 0, atMs: 0 };
  /** When the address last served, or its settings or the manager were new. */
  #served = { about: "", atMs: 0 };

  constructor(local: Pick<LocalNode, "node">, records: IngressRecords) {
    this.#local = local;
    this.#records = records;
  }

  /** Takes the proxies from a survey of this manager. */
  surveyed(proxies: readonly ProxyView[]): void {
    this.#surveyed = { term: this.#local.node.replica.raft.term, proxies };
    this.#steps.runWithin(0);
  }

  note(events: readonly StateEvent[]): void {
    if (events.some(({ type, job }) => type === "node" || isHookJob(job ?? "")))
      this.#steps.runWithin(0);
  }

  stop(): void {
    this.#steps.stop();
  }

  /** Throws OrchError `key-missing`. */
  view(proxies: readonly ProxyView[]): { failover?: FailoverView } {
    const { version, address = null, hook = null } = this.#records.failover() ?? {};
    if (address === null && hook === null) return {};
    const isEnabled = this.#records.settings()?.isEnabled === true;
    const about = [this.#local.node.replica.raft.term, version, isEnabled].join();
    const nowMs = performance.now();
    const isOverdue = about === this.#served.about && nowMs - this.#served.atMs >= PATIENCE_MS;
    const view = failoverView({ address, hook }, proxies, this.#facts(proxies), isOverdue);
    if (view.state === "serving" || about !== this.#served.about)
      this.#served = { about, atMs: nowMs };
    return { failover: isEnabled ? view : { ...view, state: "off", holder: null, problem: null } };
  }

  #facts(proxies: readonly ProxyView[]): HookFacts {
    const { state, raft } = this.#local.node.replica;
    const [failover, stored] = [this.#records.failover(), this.#records.get(HOOK, ID)];
    const { version = 0, value: record = null } = stored ?? {};
    if (version !== this.#seen.version) this.#seen = { version, atMs: performance.now() };
    const hook = this.#records.settings()?.isEnabled === true ? (failover?.hook ?? null) : null;
    const wish = failover && hook && wishOf(state, failover, proxies, record?.wish);
    const ageMs = performance.now() - this.#seen.atMs;
    return { state, hook, wish, record, ageMs, index: raft.appliedIndex };
  }

  async #step(): Promise<number> {
    const [{ isManager, replica }, records] = [this.#local.node, this.#records];
    if (!isManager || this.#surveyed?.term !== replica.raft.term) return Infinity;
    if (records.failover() === null) return Infinity;
    const [stored, step] = [records.get(HOOK, ID), hookStep(this.#facts(this.#surveyed.proxies))];
    if (step.kind === "wait") return step.waitMs;
    if (step.kind === "record") await records.put(HOOK, ID, step.record, stored);
    else
      await records.write(step.command).catch((error: unknown) => {
        const { code, message } = faultOf(error);
        const isRefused = step.command.kind === "one-off-create" && !ERRORS[code].retryable;
        if (!isRefused || stored === null) throw error;
        return records.put(HOOK, ID, failed({ ...stored.value, job: null }, message), stored);
      });
    return 0;
  }
}
