import type { ProofView } from "../../../../contract/data/backups.ts";
import type { CloneView } from "../../../../contract/data/clones.ts";
import type { JobView } from "../../../../contract/jobs/jobs.ts";
import { backedUp, gapsOf, unprovenData, verificationOf } from "../../../../state/clones/proofs.ts";
import { type Clone, deniedTo, isolationOf } from "../../../../state/data/clones.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { usesOf } from "../../../../state/data/protection.ts";
import type { VolumeRecord } from "../../../../state/tasks/volume.ts";
import { dateOrNull } from "../date.ts";
import { shortNameFor } from "./names.ts";
import { commonData } from "../../../../state/clones/writers.ts";
import { isPreview } from "../../../../state/git/repository.ts";

const PHASE_TEXTS: Readonly<Record<Clone["phase"], string>> = {
  queued: "waiting for the original",
  snapshot: "capturing the original's data",
  data: "getting its data",
  check: "starting, to be checked",
  done: "complete",
  stop: "stopping",
  remove: "deleting its data",
  gone: "removed",
};

export function cloneView(state: ClusterState, clone: Clone): CloneView {
  const { name, of, purpose, index, phase, phaseIndex, source, version, without, domain } = clone;
  const hasPassed = clone.proof !== undefined && clone.proof.atMs > clone.createdAtMs;
  const [own, old] = purpose === "rename" ? [state.jobs.get(name), state.jobs.get(of)] : [];
  return {
    job: name,
    of,
    purpose,
    index,
    phase,
    message: PHASE_TEXTS[phase],
    phaseIndex,
    source,
    version,
    dataAt: dateOrNull(clone.dataAtMs, state),
    empty: clone.empty.map((each) => shortNameFor(state, each)),
    ...(own && old && { common: commonData(own.spec, old.spec) }),
    without,
    domain,
    denied: purpose === "rename" ? [] : deniedTo(clone),
    failure: clone.failure,
    tookMs: hasPassed ? clone.proof.tookMs : null,
  };
}

export function isolationField(state: ClusterState, job: string): Pick<JobView, "isolation"> {
  const clone = isolationOf(state, job);
  if (clone === undefined) return {};
  return {
    isolation: {
      of: clone.of,
      purpose: clone.purpose,
      denied: deniedTo(clone),
      ...(isPreview(clone) && { isPreview: true }),
    },
  };
}

/**
 * A proof is void if it lacks data that the file does not exclude. For one `volume`, it is also
 * void if none of the services that use the volume has run in the verification.
 */
export function proofView(
  state: ClusterState,
  job: string,
  target: string,
  volume?: VolumeRecord,
): ProofView {
  const [own, { proof: last, doubt } = {}] = [
    state.jobs.get(job),
    verificationOf(state, job, target),
  ];
  const lacking = own ? unprovenData(state, own, target) : [];
  const isIdle =
    volume !== undefined &&
    (last?.omitted.includes(volume.name) ||
      usesOf(state, volume).every(
        (use) => use.job !== own || last?.omitted.includes(use.service.name),
      ));
  const proof = own && lacking.length === 0 && !isIdle ? last : undefined;
  const omitted = lacking.length > 0 ? lacking : (last?.omitted ?? []);
  return {
    job,
    provenAt: dateOrNull(proof?.atMs ?? null, state),
    tookMs: proof?.tookMs ?? null,
    dataAt: dateOrNull(proof?.dataAtMs ?? null, state),
    omitted: omitted.map((each) => shortNameFor(state, each)),
    failure: doubt?.failure.message ?? null,
  };
}

/** One for each job with data that the target gets, or lacks. */
export function proofsOf(state: ClusterState, target: string): readonly ProofView[] {
  return [...state.jobs.values()]
    .filter((job) => backedUp(state, job, target)[0] ?? gapsOf(state, job, target)[0])
    .map(({ name }) => proofView(state, name, target));
}
