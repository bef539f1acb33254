import type { TaskView } from "../../../../contract/tasks.ts";
import { fault } from "../../../../lib/errors.ts";
import { didYouMean } from "../../../../lib/suggest.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { slotName } from "../../../../state/ids.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { ingressHost } from "../../../../state/overlay/membership.ts";
import { WHOLE_MILLI } from "../../../../state/schemas/services/device.ts";
import { isPassedCheck } from "../../../../state/tasks/check-task.ts";
import { isUnknown } from "../../../../state/tasks/engine.ts";
import { mayHaveBegun } from "../../../../state/tasks/one-start.ts";
import { isTerminal, type Task } from "../../../../state/tasks/task.ts";
import type { Query } from "../../request.ts";
import { compare, noSuchJob, noSuchNode, ok, type QueryResult } from "../answer.ts";
import { dateOf, dateOrNull } from "../date.ts";
import { explainsEmptySlot } from "./empty-slot.ts";
import { shownState } from "./one-start.ts";
import { messageText, reasonView } from "../reason.ts";
import { taskMessage } from "./message.ts";
import { reportCode } from "../../../../state/tasks/report-code.ts";

export function taskView(state: ClusterState, task: Task): TaskView {
  const node = task.node === null ? undefined : state.nodes.get(task.node);
  const address = node === undefined ? "" : publishedAt(node);
  const message = taskMessage(state, task);
  return {
    id: task.id,
    job: task.job,
    service: task.service,
    slot: slotName(task.job, task.service, task.slot),
    node: task.node,
    nodeName: node?.name ?? null,
    state: shownState(state, task),
    desired: task.desired,
    healthy: isUnknown(task, node) ? null : task.healthy,
    ...(task.spec.active && { active: task.isActive === true }),
    pause: task.pause,
    attempts: task.attempts,
    image: task.spec.image,
    address: task.address,
    ports: task.ports.map((port, i) => ({
      ...port,
      address: task.spec.ports[i]?.address ?? address,
      mode: ingressHost(task.spec, i) === null ? "host" : "ingress",
    })),
    devices: grantViews(task),
    exitCode: task.exitCode,
    message:
      isUnknown(task, node) && !mayHaveBegun(task)
        ? `the Docker engine of ${node?.name ?? "its node"} has stopped answering`
        : messageText(message, state),
    reason: reasonView(message, state),
    code: isUnknown(task, node) ? null : reportCode(task),
    previous: task.previous,
    version: task.version,
    createdAt: dateOf(task.createdAtMs, state),
    ...(task.resumptions !== undefined && { resumptions: task.resumptions }),
    startedAt: dateOrNull(task.startedAtMs, state),
    finishedAt: dateOrNull(task.finishedAtMs, state),
  };
}

/**
 * The address at which users reach a node's published ports: the publish address, or the node's own
 * address if the ports listen on all addresses.
 */
function publishedAt({ publishAddress, addresses }: NodeRecord): string {
  if (publishAddress !== "0.0.0.0" && publishAddress !== "::") return publishAddress;
  const known = addresses.flatMap(
    (address) => /^\/(?:ip4|ip6|dns)\/([^/]+)\//.exec(address)?.[1] ?? [],
  );
  return known[0] ?? publishAddress;
}

function grantViews({ devices = [] }: Task): TaskView["devices"] {
  return devices.map(({ kind, id, milli }) => ({ kind, id, units: milli / WHOLE_MILLI }));
}

export function listTasks(
  state: ClusterState,
  query: Extract<Query, { kind: "tasks" }>,
): QueryResult {
  const { job, service, all } = query;
  if (job !== null && !state.jobs.has(job)) return noSuchJob(state, job);
  const node = query.node === null ? null : state.findNode(query.node);
  if (node === undefined) return noSuchNode(state, query.node ?? "");
  // Search the shortest list that holds all matching tasks.
  const source =
    job !== null
      ? state.tasksOfJob(job)
      : node !== null
        ? state.tasksOfNode(node.id)
        : state.tasks.values();
  const wanted: Task[] = [];
  for (const task of source) {
    if (isPassedCheck(task) || (service !== null && task.service !== service)) continue;
    if (node !== null && task.node !== node.id) continue;
    if (all || !isTerminal(task.state) || explainsEmptySlot(state, task)) wanted.push(task);
  }
  if (service !== null && wanted.length === 0) {
    const refusal = unknownService(state, job, service);
    if (refusal !== null) return refusal;
  }
  // Sorting is stable, so the tasks of a slot stay in the order of their creation.
  return ok(wanted.toSorted(bySlot).map((task) => taskView(state, task)));
}

function bySlot(a: Task, b: Task): number {
  return compare(a.job, b.job) || compare(a.service, b.service) || a.slot - b.slot;
}

/** The newest task of a slot, whose name is `<job>.<service>.<n>`. */
export function newestOfSlot(state: ClusterState, name: string): Task | undefined {
  const parts = /^([^.]+)\.(.+)\.(\d{1,6})$/.exec(name);
  if (parts === null) return undefined;
  const [, job = "", service = "", slot = ""] = parts;
  return state.tasksOfSlot(job, service, Number(slot)).at(-1);
}

/**
 * Refuses the name of a service that does not exist. Returns null if the service exists but has no
 * matching tasks.
 */
function unknownService(
  state: ClusterState,
  job: string | null,
  service: string,
): QueryResult | null {
  const jobs = job === null ? [...state.jobs.values()] : [state.jobs.get(job)];
  const names = new Set(
    jobs.flatMap((known) => known?.spec.services.map(({ name }) => name) ?? []),
  );
  if (names.has(service)) return null;
  const where = job === null ? "in any job" : `in job "${job}"`;
  const hint = didYouMean(service, names, job === null ? "orch job ls" : `orch job status ${job}`);
  return {
    kind: "refused",
    fault: fault("not-found", `There is no service "${service}" ${where}`, hint, { job, service }),
  };
}
