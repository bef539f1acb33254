import type { NodeId } from "../../../../state/ids.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";
import { inState } from "../../../../state/overlay/targets.ts";

/*
 * Divides the requests of a pool between a canary and the old version. The canary's servers have no
 * weight. In `targets`, `<pool>+<0 to 99>` names the one that gets this hundredth of the requests.
 */

export const CANARY_PICK: string = `http-request set-var(txn.pick) rand(100)
      http-request set-var(txn.server) var(txn.key),concat(+,txn.pick),map(targets.map)`;

/** The tasks that get a share beside `targets`. If no old task is left, they are among those. */
export function canariesOf(
  endpoints: readonly EndpointRow[],
  targets: readonly EndpointRow[],
  silent: ReadonlySet<NodeId>,
): readonly EndpointRow[] {
  if (targets.some(({ canary }) => canary !== undefined)) return [];
  return inState("unknown", endpoints, silent).filter(({ canary }) => canary !== undefined);
}

export function canaryEntries(
  pool: string,
  canaries: readonly EndpointRow[],
  nameOf: (row: EndpointRow) => string,
): readonly (readonly [string, string])[] {
  const servers = canaries.map(nameOf);
  return Array.from(
    { length: canaries[0]?.canary?.percent ?? 0 },
    (_, at) => [`${pool}+${at}`, servers[at % servers.length] ?? ""] as const,
  );
}
