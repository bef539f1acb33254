import type { NodeId } from "../ids.ts";
import type { EndpointRow } from "./rows.ts";

/**
 * Chooses the tasks of a service that get new connections, sorted by their ids. `silent`: the nodes
 * whose tunnel does not answer. An empty result means that connections are refused.
 */
export function targetsOf(
  endpoints: readonly EndpointRow[],
  silent: ReadonlySet<NodeId>,
): readonly EndpointRow[] {
  return preferred(candidatesOf(endpoints, silent));
}

/** Like `targetsOf`, but with the tasks on degraded nodes. */
export function candidatesOf(
  endpoints: readonly EndpointRow[],
  silent: ReadonlySet<NodeId>,
): readonly EndpointRow[] {
  return readyOf(endpoints.filter(isBehindName), silent);
}

/** Leaves out the tasks on degraded nodes, unless there are no others. */
export function preferred(rows: readonly EndpointRow[]): readonly EndpointRow[] {
  const healthy = rows.filter(({ isAvoided }) => isAvoided !== true);
  return healthy.length > 0 ? healthy : rows;
}

export function isBehindName({ role }: EndpointRow): boolean {
  return role !== "passive";
}

function readyOf(
  endpoints: readonly EndpointRow[],
  silent: ReadonlySet<NodeId>,
): readonly EndpointRow[] {
  const choices: readonly ((row: EndpointRow) => boolean)[] = [
    ({ state, node }) => state === "serving" && !silent.has(node),
    // If only orch has ended on a machine, its database still works.
    ({ state, node }) => state === "unknown" && !silent.has(node),
    // The silence may be short, and a client that waits then still gets its answer.
    ({ state }) => state === "serving",
    ({ servesEarly, node }) => servesEarly === true && !silent.has(node),
  ];
  const choice = choices.find((each) => endpoints.some(each));
  return choice === undefined ? [] : endpoints.filter(choice).toSorted(byTask);
}

/**
 * Like `targetsOf`, for callers inside the overlay. If no task is ready, they reach those that
 * start or stop, as under Compose. A task may need a call to become healthy, or to end cleanly.
 */
export function innerTargetsOf(
  endpoints: readonly EndpointRow[],
  silent: ReadonlySet<NodeId>,
): readonly EndpointRow[] {
  return preferred(reachableOf(endpoints.filter(isBehindName), silent));
}

/** Like `innerTargetsOf`, for the names of tasks, which lead to passive tasks too. */
export function reachableOf(
  endpoints: readonly EndpointRow[],
  silent: ReadonlySet<NodeId>,
): readonly EndpointRow[] {
  const ready = readyOf(endpoints, silent);
  if (ready.length > 0) return ready;
  const unready = inState("unready", endpoints, silent);
  return unready.length > 0 ? unready : inState("draining", endpoints, silent);
}

/** The tasks in one state whose nodes answer, sorted by their ids. */
export function inState(
  wanted: EndpointRow["state"],
  endpoints: readonly EndpointRow[],
  silent: ReadonlySet<NodeId>,
): readonly EndpointRow[] {
  return endpoints
    .filter(({ state, node }) => state === wanted && !silent.has(node))
    .toSorted(byTask);
}

/** Whether a caller is not healthy yet. The report that a container runs comes after its start. */
export function isStarting({ state }: EndpointRow): boolean {
  return state === "waiting" || state === "unready";
}

function byTask(a: EndpointRow, b: EndpointRow): number {
  return a.task < b.task ? -1 : 1;
}
