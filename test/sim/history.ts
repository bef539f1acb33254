import type { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import { dataOf, keyOfFile } from "../../state/apply/configs/pins.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { same } from "../../state/equal.ts";
import { RECENT_VERSIONS } from "../../state/jobs/job-history.ts";
import { Violation } from "./violation.ts";

/** A command that makes a new version of a job without a file. */
export function jobVerb(prng: Prng, job: string): UserCommand {
  const target = { job, ifVersion: null };
  return prng.pick<UserCommand>([
    { ...target, kind: "job-scale", replicas: { web: prng.between(0, job === "fixed" ? 1 : 3) } },
    { ...target, kind: "job-restart", service: prng.chance(500) ? null : "web" },
    { ...target, kind: "job-rollback", to: prng.chance(700) ? null : prng.between(1, 5) },
  ]);
}

/** Checks that each history ends with its job, has no recent gaps, and has its configs' content. */
export function checkHistory(state: ClusterState): void {
  for (const { name, version, spec } of state.jobs.values()) {
    const versions = state.versionsOf(name).toReversed();
    if (!same(versions[0]?.services, spec.services))
      throw new Violation("history", `the history of ${name} lacks its present version`);
    if (versions.slice(0, RECENT_VERSIONS).some((each, age) => each.version !== version - age))
      throw new Violation("history", `the history of ${name} has a gap`);
    for (const file of versions.flatMap(({ services }) => services).flatMap(({ files }) => files)) {
      const config = state.configs.get(keyOfFile(name, file));
      if (config === undefined || dataOf(config, file.version) === null)
        throw new Violation("history", `version ${file.version} of ${file.name} is gone`);
    }
  }
}
