import { newMachine } from "../../../../conditions/what-if.ts";
import type { Edit, Prevention } from "../../../../contract/what-if.ts";
import {
  copyMachines,
  misfitOn,
  reservationsOf,
  suits,
} from "../../../../scheduler/data/targets.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { type Dataset, datasetsOf } from "../../../../state/data/dataset.ts";
import { mirrors, type Use, usesOf, wantsCopies } from "../../../../state/data/protection.ts";
import { isScaledAway } from "../../../../state/data/scaled-away.ts";
import { isTied } from "../../../../state/data/ties.ts";
import { jobOfVolume } from "../../../../state/indexes.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import type { VolumeRecord } from "../../../../state/tasks/volume.ts";
import { isPin, missingLabels, unpinEdit, unpinned, withoutLabels } from "./what-if-constraints.ts";
import type { SpareRoom } from "./what-if-spare.ts";

/**
 * Advises a mirror for a job whose data has no copies. Null if it cannot have one. All mirrored
 * data of a job follows one owner, so the advice is for all of it, and it must be on one node.
 * `editOf` returns the line for a record, or null if orch cannot copy it.
 */
export function mirrorAdvice(
  state: ClusterState,
  job: string,
  spare: SpareRoom,
  editOf: (record: VolumeRecord) => Edit | null,
): Prevention | null {
  const own = state.volumes.where(jobOfVolume, job).filter((each) => isTied(state, each));
  const datasets = Array.from(datasetsOf(state, own), ([, dataset]) => dataset);
  const [records, services] = [
    datasets.flatMap((it) => it.records),
    datasets.flatMap((it) => it.services),
  ];
  const [[first], keys] = [records, records.flatMap((record) => editOf(record) ?? [])];
  if (state.featureLevel < 5 || first === undefined || keys.length < records.length) return null;
  if (!records.every((each) => each.node === first.node && mayMirror(state, each))) return null;
  if (services.some((each) => each.job.name !== job)) return null;
  const pinned = services.filter(({ service }) => service.constraints.some(isPin));
  const edits = [...keys, ...pinned.map((each) => unpinEdit(each.job, each.service))];
  const changed = (change: (service: ServiceSpec) => ServiceSpec): Dataset => ({
    records,
    services: services.map((each) => ({ ...each, service: change(each.service) })),
    tasks: datasets.flatMap(({ tasks }) => tasks),
  });
  const free = changed((service) => withoutLabels(unpinned(service)));
  const machines = copyMachines(state, first, free);
  if (machines.length === 0) return { ...newMachine("Mirror it on a further machine"), edits };
  const constraints = services.flatMap(({ service }) => service.constraints);
  const [heir] = machines
    .flatMap((node) => {
      const [draft, labels] = [spare.draftOf(node.id), missingLabels(node, constraints)];
      const fits =
        draft !== undefined && misfitOn(draft, free) === null && suits(state, free, node);
      return fits && labels !== null ? { node, labels } : [];
    })
    .toSorted((a, b) => a.labels.length - b.labels.length);
  if (heir === undefined) return null;
  spare.takeForRecovery(heir.node.id, reservationsOf(free));
  const words = heir.labels.length === 0 ? null : ["node", "label", heir.node.name, ...heir.labels];
  return { purpose: "Mirror the data, and lose no confirmed write", edits, arguments: words };
}

function mayMirror(state: ClusterState, record: VolumeRecord): boolean {
  const uses = usesOf(state, record);
  const wouldMirror = ({ job, service, mount, target }: Use): boolean =>
    mirrors(
      state,
      job.name,
      {
        ...service,
        protection: [
          { target, mirror: true },
          { target: null, mirror: true },
        ],
      },
      mount,
    );
  const isAsked = uses.some(({ job, service, mount }) => mirrors(state, job.name, service, mount));
  if (isAsked || record.mirrorSet !== undefined || wantsCopies(state, record)) return false;
  return uses.length > 0 && !isScaledAway(state, record) && uses.every(wouldMirror);
}
