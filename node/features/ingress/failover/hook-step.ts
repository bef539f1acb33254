import { z } from "zod";
import type { ProxyView } from "../../../../contract/ingress.ts";
import { backoffMs } from "../../../../lib/backoff.ts";
import { isPrivateHost } from "../../../../lib/net/tcp-address.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { same } from "../../../../state/equal.ts";
import { nodeId } from "../../../../state/ids.ts";
import type { Failover } from "../../../../state/ingress/routes.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import type { DataOf } from "../../../../state/schemas/data-of.ts";
import { isLive, isTerminal, type Task } from "../../../../state/tasks/task.ts";
import type { UserCommand } from "../../../core/request.ts";
import { messageText } from "../../../core/views/reason.ts";
import { taskMessage } from "../../../core/views/tasks/message.ts";
import { hostsOf } from "../../overlay/tunnel/paths.ts";
import { whyUnhealthy } from "../plan.ts";

/* Decides when the user's hook runs, and with what. It does no I/O. See decision 0104. */

/** A run includes the wait for a node and for its image. */
export const RUN_MS = 120_000;
const RETRY_MS = { first: 1_000, last: 60_000 } as const;
/** The jobs of so many failed runs stay, so that a person has time to read their output. */
const KEPT_FAILURES = 2;
const JOB_NAME = /^ingress-hook-\d+$/;

const wishSchema = z.object({
  /** Of the settings. So `orch ingress enable` runs the hook again. */
  version: z.int(),
  /** The ids of the healthy proxies, with the holder first. */
  nodes: z.array(z.string()),
  environment: z.record(z.string(), z.string()),
});
export type Wish = DataOf<typeof wishSchema>;

export const hookRecordSchema = z.object({
  /** What the last run was told. */
  wish: wishSchema,
  /** The job of the run that is under way. */
  job: z.string().nullable(),
  /** A run that nobody saw end may still undo a later one, so one more follows after RUN_MS. */
  isDoubted: z.boolean(),
  /** Of the last run that has ended, unless it succeeded. `count` starts anew with each wish. */
  failure: z.object({ cause: z.string(), count: z.int(), jobs: z.array(z.string()) }).nullable(),
});
export type HookRecord = DataOf<typeof hookRecordSchema>;

export interface HookFacts {
  readonly state: ClusterState;
  /** Null if no hook is to run. */
  readonly hook: Failover["hook"];
  readonly wish: Wish | null;
  readonly record: HookRecord | null;
  /** For how long this manager has known the record. */
  readonly ageMs: number;
  /** The applied log index, which names a new job. */
  readonly index: number;
}

export type HookStep =
  | { readonly kind: "record"; readonly record: HookRecord | null }
  | { readonly kind: "write"; readonly command: UserCommand }
  | { readonly kind: "wait"; readonly waitMs: number };

function jobName(index: number): string {
  return `ingress-hook-${index}`;
}

export function isHookJob(name: string): boolean {
  return JOB_NAME.test(name);
}

/** What the hook should be told now. Null if no proxy is healthy, so that DNS is never emptied. */
export function wishOf(
  state: ClusterState,
  { address, version }: Pick<Failover, "address"> & { readonly version: number },
  proxies: readonly ProxyView[],
  before: Wish | undefined,
): Wish | null {
  const usable = proxies.flatMap(({ node: id, state: proxy, floating }) => {
    // A restart of orch or a new setting must not move the visitors.
    const isKept = (proxy === "starting" || proxy === "unknown") && before?.nodes.includes(id);
    const isUsable = isKept || (proxy === "serving" && floating?.state !== "failing");
    const node = state.nodes.get(nodeId(id));
    return isUsable && node?.liveness === "ready" ? node : [];
  });
  const healthy = usable.filter((node) => whyUnhealthy(state, node) === null);
  const all = healthy.length > 0 ? healthy : usable;
  const holder = all.find(({ id }) => id === before?.nodes[0]) ?? all[0];
  if (holder === undefined) return null;
  const environment = {
    ORCH_FLOATING_ADDRESS: address ?? "",
    ORCH_HOLDER: holder.name,
    ORCH_HOLDER_ADDRESSES: addressesOf(holder).join(" "),
    ORCH_PROXIES: all.map(({ name }) => name).join(" "),
    ORCH_PROXY_ADDRESSES: [...new Set(all.flatMap(addressesOf))].join(" "),
  };
  return { version, nodes: [...new Set([holder, ...all])].map(({ id }) => id), environment };
}

/** Where visitors reach a node, for IPv4 and IPv6: at its public addresses, or its first one. */
function addressesOf({ addresses, publishAddress }: NodeRecord): readonly string[] {
  if (publishAddress && !["0.0.0.0", "::"].includes(publishAddress)) return [publishAddress];
  return ["/ip4/", "/ip6/"].flatMap((family) => {
    const hosts = hostsOf(addresses.filter((address) => address.startsWith(family)));
    const open = hosts.filter((host) => !isPrivateHost(host));
    return open.length > 0 ? open : hosts.slice(0, 1);
  });
}

/** One run at a time, so that an older wish never overtakes a newer one. */
export function hookStep(facts: HookFacts): HookStep {
  const { state, hook, wish, record, ageMs } = facts;
  const command = tidying(state, record);
  if (command !== null) return { kind: "write", command };
  if (hook === null) return record === null ? wait() : { kind: "record", record: null };
  if (record !== null && record.job !== null) return runStep(facts, hook, record, record.job);
  const tasks = record?.failure?.jobs.flatMap((job) => state.tasksOfJob(job)) ?? [];
  const mayRun = tasks.some((task) => task.released !== null && !isTerminal(task.state));
  if (wish === null) return wait();
  if (mayRun && ageMs < RUN_MS) return wait(RUN_MS - ageMs);
  let failure = record?.wish.version === wish.version ? record.failure : null;
  let isDoubted = mayRun || record?.isDoubted === true;
  if (same(record?.wish, wish)) {
    const calmMs = isDoubted ? RUN_MS : Infinity;
    const dueMs = failure ? backoffMs(RETRY_MS.first, failure.count - 1, RETRY_MS.last) : calmMs;
    if (ageMs < dueMs) return wait(dueMs - ageMs);
    isDoubted &&= failure !== null;
  } else failure &&= { ...failure, count: 0 };
  return { kind: "record", record: { wish, job: jobName(facts.index), isDoubted, failure } };
}

function wait(waitMs: number = Infinity): HookStep {
  return { kind: "wait", waitMs };
}

/** Stops the jobs of failed runs, and removes those that the record no longer names. */
function tidying(state: ClusterState, record: HookRecord | null): UserCommand | null {
  for (const { name: job, spec, removing, stopped } of state.jobs.values()) {
    if (!isHookJob(job) || !spec.services[0]?.oneOff || removing || job === record?.job) continue;
    if (!record?.failure?.jobs.includes(job)) return { kind: "job-remove", job, force: true };
    if (stopped.length === 0) return { kind: "job-stop", job, service: null };
  }
  return null;
}

function runStep(
  { state, ageMs, wish: newest, index }: HookFacts,
  hook: NonNullable<Failover["hook"]>,
  record: HookRecord,
  name: string,
): HookStep {
  if (!state.jobs.has(name)) {
    const { environment } = record.wish;
    const unchanged = { entrypoint: null, command: null, workingDir: null, user: null };
    const wish = { ...unchanged, environment, hasTerminal: false };
    return { kind: "write", command: { kind: "one-off-create", name, ...hook, wish } };
  }
  const why = (task: Task): string =>
    messageText(taskMessage(state, task), state) || `Its task is ${task.state}`;
  const tasks = state.tasksOfJob(name);
  const started = tasks.find(({ released }) => released !== null);
  const isDoubted = record.isDoubted || started?.state === "lost";
  const fail = (cause: string): HookStep => ({
    kind: "record",
    record: failed({ ...record, isDoubted }, cause),
  });
  if (started?.state === "complete")
    return { kind: "record", record: { ...record, job: null, failure: null } };
  const ended = (started ? [started] : tasks).find((task) => isTerminal(task.state));
  if (ended !== undefined)
    return fail(ended.exitCode ? `It exited with ${ended.exitCode}` : why(ended));
  const task = started ?? tasks.find(isLive);
  if (ageMs >= RUN_MS)
    return fail(`It has not ended in ${RUN_MS / 1_000} s. ${task ? why(task) : ""}`);
  if (started === undefined && newest !== null && !same(newest, record.wish))
    return { kind: "record", record: { ...record, wish: newest, job: jobName(index) } };
  if (started === undefined && task?.node)
    return { kind: "write", command: { kind: "one-off-start", task: task.id } };
  return wait(RUN_MS - ageMs);
}

/** The record after its run has failed. */
export function failed({ job, failure, ...rest }: HookRecord, cause: string): HookRecord {
  const jobs = [...(failure?.jobs ?? []), ...(job === null ? [] : [job])].slice(-KEPT_FAILURES);
  return { ...rest, job: null, failure: { cause, count: (failure?.count ?? 0) + 1, jobs } };
}
