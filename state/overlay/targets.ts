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
  const choices: readonly ((row: EndpointRow) => boolean)[] = [
    ({ state, node }) => state === "serving" && !silent.has(node),
    // If only orch has ended on a machine, its database still works.
    ({ state, node }) => state === "unknown" && !silent.has(node),
    // The silence may be short, and a client that waits then still gets its answer.
    ({ state }) => state === "serving",
  ];
  const choice = choices.find((each) => endpoints.some(each));
  return choice === undefined ? [] : endpoints.filter(choice).toSorted(byTask);
}

/**
 * The tasks that only a starting caller reaches. The members of a database cluster become healthy
 * only after they have found each other, and some health checks call their own service by name.
 */
export function unreadyOf(endpoints: readonly EndpointRow[]): readonly EndpointRow[] {
  return endpoints.filter(({ state }) => state === "unready").toSorted(byTask);
}

/** Whether a caller is not healthy yet. The report that a container runs comes after its start. */
export function isStarting({ state }: EndpointRow): boolean {
  return state === "waiting" || state === "unready";
}

function byTask(a: EndpointRow, b: EndpointRow): number {
  return a.task < b.task ? -1 : 1;
}
