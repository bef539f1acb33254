import type { Millis } from "../../lib/millis.ts";
import { givenUpAtMs } from "../../state/nodes/reboots.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Dataset } from "../../state/data/dataset.ts";
import { doubtAbout } from "../../state/data/doubt.ts";
import { copiesOf, keptOf } from "../../state/data/kept.ts";
import { isHostFolder, protectionOf, wantsCopies } from "../../state/data/protection.ts";
import type { KeptData } from "../../state/data/records.ts";
import { isReady } from "../../state/data/verdict.ts";
import { leaseMsOf, replacementDelayMs } from "../../state/nodes/lease.ts";
import { isEmptying } from "../../state/nodes/node-record.ts";
import { isTerminal, type Task } from "../../state/tasks/task.ts";
import { usesData, writtenData, type VolumeRecord } from "../../state/tasks/volume.ts";
import { hasRoom, suits } from "./targets.ts";

/** Kept data on one node, from one moment, with which a dataset's services could start. */
export interface RecoveryPoint extends Pick<
  KeptData,
  "node" | "generation" | "kind" | "atMs" | "provenance" | "isLastGood"
> {
  /** The records of which it has nothing. They would start empty, unless they are host folders. */
  readonly lacks: readonly VolumeRecord[];
  /** Whether its node is up, and may run the services. */
  readonly isUsable: boolean;
  readonly doubt: ReturnType<typeof doubtAbout>;
}

const DOUBTS: readonly RecoveryPoint["doubt"][] = [null, "unconfirmed", "missing"];

/**
 * Returns the newest first. Those that lack a volume which should have copies come later, and those
 * that may not exist come last.
 */
export function recoveryPoints(state: ClusterState, dataset: Dataset): readonly RecoveryPoint[] {
  const rows = dataset.records
    .flatMap((record) => keptOf(state, record))
    .filter(({ isPartial }) => !isPartial);
  const points = [
    ...Map.groupBy(rows, ({ node, generation }) => `${node} ${generation}`).values(),
  ].flatMap((group) =>
    group.slice(0, 1).map((first): RecoveryPoint => {
      const { node, generation, kind, atMs, provenance, isLastGood } = first;
      const lacks = dataset.records.filter(
        ({ name, slot, isUsed }) =>
          isUsed && !group.some((row) => row.name === name && row.slot === slot),
      );
      const member = state.nodes.get(node);
      const isUsable =
        member?.liveness === "ready" &&
        member.engineLostAtMs === null &&
        !isEmptying(member) &&
        suits(state, dataset, member);
      const doubt = doubtAbout(state, first);
      return { node, generation, kind, atMs, provenance, isLastGood, lacks, isUsable, doubt };
    }),
  );
  const gaps = ({ lacks }: RecoveryPoint): number =>
    lacks.filter((each) => wantsCopies(state, each)).length;
  return points.toSorted(
    (a, b) =>
      DOUBTS.indexOf(a.doubt) - DOUBTS.indexOf(b.doubt) ||
      gaps(a) - gaps(b) ||
      b.atMs - a.atMs ||
      Number(b.isUsable) - Number(a.isUsable) ||
      Number(hasRoom(state, dataset, b.node)) - Number(hasRoom(state, dataset, a.node)),
  );
}

/**
 * Returns the dataset's services as they are now, and as they were for each task that may still
 * run with the data. A deploy does not reach a node that is cut off.
 */
export function possibleUsers(
  state: ClusterState,
  { records, services }: Dataset,
): Dataset["services"] {
  const [owner] = state.nodes.inOrder(new Set(records.map(({ node }) => node)));
  const mayRun = (task: Task): boolean =>
    task.node === owner?.id &&
    (!isTerminal(task.state) ||
      (task.state === "lost" && task.modifiedIndex >= owner.livenessIndex)) &&
    records.some((record) => usesData(task, record));
  const jobs = [...new Set(services.map(({ job }) => job))];
  return services.concat(
    jobs.flatMap((job) =>
      state
        .tasksOfJob(job.name)
        .filter(mayRun)
        .map(({ spec }) => ({ job, service: spec })),
    ),
  );
}

/** Returns when the dataset may be recovered without a user, or why it may not. */
export function automaticStart(
  state: ClusterState,
  dataset: Dataset,
): Millis | "unset" | "owner-up" | "removed" | "partial" | "unfenced" | "stopped" {
  const { records, services } = dataset;
  const used = records.filter(({ isUsed }) => isUsed);
  const [[first], { recover }] = [used, protectionOf(state, records)];
  if (first === undefined || recover === undefined) return "unset";
  if (used.some((each) => protectionOf(state, [each]).recover === undefined)) return "unset";
  // Even if it is unused so far, the services would find the target's own files in it.
  if (records.some((each) => isHostFolder(state, each))) return "unset";
  if (isReady(state, first.node)) return "owner-up";
  // `orch cluster recover` removes healthy nodes, which then join again with the newest data.
  const owner = state.nodes.get(first.node);
  if (owner === undefined) return "removed";
  if (used.some(({ isPartial }) => isPartial)) return "partial";
  // Only a lease ends a writer on a node that is merely cut off.
  const writers = possibleUsers(state, dataset).filter(
    ({ job, service: { name, volumes } }) =>
      writtenData({ job: job.name, volumes }).length > 0 ||
      used.some(({ anonymous }) => anonymous?.service === name),
  );
  if (writers.some(({ service }) => service.partition !== "at-most-one")) return "unfenced";
  if (services.every(({ job, service }) => job.stopped.includes(service.name))) return "stopped";
  const leaseMs = leaseMsOf(state.tasksOfNode(owner.id));
  const waitMs = Math.max(
    recover.afterMs,
    ...writers.map(({ service }) => replacementDelayMs(service.stopGraceMs, leaseMs)),
  );
  return givenUpAtMs(owner, waitMs);
}

/** Returns the copies from which the user has chosen to recover now without being asked. */
export function automaticPoints(
  state: ClusterState,
  dataset: Dataset,
  now: Millis,
): readonly RecoveryPoint[] {
  const start = automaticStart(state, dataset);
  const first = dataset.records.find(({ isUsed }) => isUsed);
  const { recover } = protectionOf(state, dataset.records);
  if (typeof start === "string" || now < start || !first || !recover) return [];
  const copies = copiesOf(state, first);
  return recoveryPoints(state, dataset).filter(
    ({ node, generation, atMs, lacks, isUsable }) =>
      isUsable &&
      lacks.length === 0 &&
      now - atMs <= recover.maxAgeMs &&
      copies.some((each) => each.node === node && each.generation === generation),
  );
}
