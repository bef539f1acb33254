import { assert } from "../../lib/assert.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import type { CommandOf } from "../command.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import { asWorker, hasOtherKeeper } from "../nodes/role.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../outcome.ts";
import type { Change, Tables } from "../tables/tables.ts";
import { edited } from "../tasks/maintenance.ts";
import { noSuchNode } from "./nodes.ts";

/** Promotes a node, or begins its demotion. The manager ends that with `node-demoted`. */
export function applyRole(
  tables: Tables,
  { node: id, role }: CommandOf<"node-role">,
  change: Change,
): Outcome {
  const old = tables.nodes.rows.get(id);
  if (old === undefined) return noSuchNode(id);
  if ((old.role !== undefined) === (role === "worker")) return UNCHANGED;
  if (role === "member") {
    const { role: _role, trustedAddresses: _addresses, ...member } = old;
    tables.putNode(edited(member, change), change, `${old.name} was promoted to a full member`);
    return CHANGED;
  }
  const refusal = refuseDemotion(tables, old);
  if (refusal !== null) return refused(refusal);
  const node = edited({ ...old, role: "demoting" }, change);
  tables.putNode(node, change, `${old.name} is being demoted to a worker`);
  return CHANGED;
}

/** Returns why a node cannot become a worker now, or null if it can. */
export function refuseDemotion(tables: Tables, { id, name, role }: NodeRecord): Fault | null {
  if (role !== undefined || hasOtherKeeper(tables.nodes.rows, id)) return null;
  const message = `Node ${name} cannot become a worker, because no other node could keep the cluster's log`;
  return fault("conflict", message, "Join or promote another machine first.", { node: id });
}

/** Confines a node that has left Raft. It does not get this entry, which has a new join secret. */
export function applyDemoted(
  tables: Tables,
  { node: id }: CommandOf<"node-demoted">,
  change: Change,
): Outcome {
  const old = tables.nodes.rows.get(id);
  if (old?.role !== "demoting") return UNCHANGED;
  assert(change.joinSecret !== null, "a demotion comes with a new join secret");
  const message = `the join token was replaced, because ${old.name} knows the old one`;
  tables.identify(tables.cluster.clusterId, change.joinSecret, change, message);
  // The node erases its state. After a promotion it needs a snapshot, and not the next entries.
  tables.cluster.purgedIndex = change.index;
  tables.putNode(edited({ ...old, ...asWorker(old) }, change), change, `${old.name} is a worker`);
  return CHANGED;
}
