import { present } from "../../../lib/assert.ts";
import type { CommandOf } from "../../command.ts";
import { hasSwarmMeaning, type Job } from "../../jobs/job.ts";
import { missingJob } from "../../jobs/missing-job.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import { barrierOf } from "../../ports/exposure.ts";
import { workingPorts } from "../../ports/kept-ports.ts";
import { type KeptPort, portName } from "../../overlay/rows.ts";
import type { Change, Tables } from "../../tables/tables.ts";

/** Call this when the cluster rises to feature level 5. No node has reported its firewall yet. */
export function keepWorkingPorts(tables: Tables): void {
  for (const job of tables.jobs.rows.values()) {
    const all = hasSwarmMeaning(job) ? [] : tables.tasks.ofJob(job.name).flatMap(workingPorts);
    const distinct = new Map(all.map((port) => [`${port.node} ${portName(port)}`, port]));
    if (distinct.size > 0) tables.jobs.put({ ...job, keptPorts: [...distinct.values()] });
  }
}

/** `names`: the ports that Compose publishes on the node, such as `80/tcp`. */
export function keepTakenPorts(
  tables: Tables,
  job: string,
  node: NodeRecord,
  names: readonly string[],
  change: Change,
): void {
  if (tables.cluster.featureLevel < 5) return;
  const ports = [...new Set(names)].flatMap((name): KeptPort[] => {
    const [, host, protocol] = /^([1-9]\d{0,4})\/(\w+)$/.exec(name) ?? [];
    const isValid = Number(host) <= 65_535 && (protocol === "tcp" || protocol === "udp");
    return isValid ? [{ host: Number(host), protocol, node: node.id }] : [];
  });
  const kept = ports.filter(
    (port) => node.firewall === undefined || barrierOf(node, port) !== null,
  );
  putKept(tables, present(tables.jobs.rows.get(job), "the job was created"), kept, change);
}

/**
 * Call this with a node's first report of its firewall. A port that the firewall admits needs no
 * exception, and so obeys the rules that are made later.
 */
export function dropAdmittedPorts(tables: Tables, node: NodeRecord, change: Change): void {
  const isNeeded = (port: KeptPort): boolean =>
    port.node !== node.id || barrierOf(node, port) !== null;
  for (const job of tables.jobs.rows.values())
    putKept(tables, job, job.keptPorts?.filter(isNeeded) ?? [], change);
}

export function applyPortsFilter(
  tables: Tables,
  { job: name }: CommandOf<"ports-filter">,
  change: Change,
): Outcome {
  const job = tables.jobs.rows.get(name);
  if (job === undefined) return refused(missingJob(name, tables.jobs.rows));
  return putKept(tables, job, [], change);
}

function putKept(tables: Tables, job: Job, kept: readonly KeptPort[], change: Change): Outcome {
  const before = job.keptPorts?.length ?? 0;
  if (kept.length === before) return UNCHANGED;
  const message =
    kept.length > before ? "its working ports stay open" : "more of its ports obey the firewall";
  tables.putJob({ ...job, keptPorts: kept }, change, null, message);
  return CHANGED;
}
