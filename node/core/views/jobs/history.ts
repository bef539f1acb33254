import type { ClusterState } from "../../../../state/cluster.ts";
import { same } from "../../../../state/equal.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import {
  findVersion,
  type JobVersion,
  rollbackTarget,
} from "../../../../state/jobs/job-history.ts";
import { imageKeyOf } from "../../../../state/services/image.ts";
import type { HistoryQuery } from "../../request.ts";
import { dateOf } from "../date.ts";
import type { VersionView } from "../../../../contract/jobs/history.ts";
import type { QueryResult } from "../answer.ts";

/** Answers a query about the versions of a job that exists. */
export function answerHistory(state: ClusterState, query: HistoryQuery): QueryResult {
  const versions = state.versionsOf(query.job);
  if (query.kind === "job-history")
    return { kind: "ok", body: listVersions(state, versions, state.jobs.get(query.job)) };
  const to = findVersion(query.job, versions, query.to ?? versions.at(-1)?.version ?? 0);
  if ("code" in to) return { kind: "refused", fault: to };
  const from =
    query.from === null
      ? (versions[versions.indexOf(to) - 1] ?? null)
      : findVersion(query.job, versions, query.from);
  if (from !== null && "code" in from) return { kind: "refused", fault: from };
  return { kind: "ok", body: { from, to } };
}

/** A job can have 1,000 services, and the list of its versions must fit into one message. */
const MAX_NAMES = 20;

function listVersions(
  state: ClusterState,
  versions: readonly JobVersion[],
  job: Job | undefined,
): readonly VersionView[] {
  const target = rollbackTarget(versions, job);
  const views = versions.map(
    ({ version, services, cause, hasFailed, createdAtMs, stamp, by }, at): VersionView => {
      const before = new Map(versions[at - 1]?.services.map((each) => [each.name, each]));
      const after = new Map(services.map((each) => [each.name, each]));
      const names = [...new Set([...after.keys(), ...before.keys()])];
      return {
        version,
        status: hasFailed ? "failed" : at === versions.length - 1 ? "current" : "earlier",
        cause,
        isRollbackTarget: version === target?.version,
        changed: names
          .filter((name) => !same(before.get(name), after.get(name)))
          .slice(0, MAX_NAMES),
        images: [...new Set(services.flatMap(({ image }) => image ?? []))].slice(0, MAX_NAMES),
        pins: pinsOf(services).slice(0, MAX_NAMES),
        ...stamp,
        ...(by !== undefined && { by }),
        createdAt: dateOf(createdAtMs, state),
      };
    },
  );
  return views.toReversed();
}

function pinsOf(services: JobVersion["services"]): NonNullable<VersionView["pins"]> {
  const pins = services.flatMap((service) => {
    const { image, imagePin } = service;
    const hash = imageKeyOf(service) ?? imagePin?.id ?? null;
    return image === null || hash === null ? [] : { image, hash };
  });
  return [...new Map(pins.map((pin) => [`${pin.image} ${pin.hash}`, pin])).values()];
}
