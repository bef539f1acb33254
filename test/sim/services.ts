import type { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { same } from "../../state/equal.ts";
import { isRemoved } from "../../state/jobs/job.ts";
import type { JobSpec } from "../../state/spec.ts";
import { Violation } from "./violation.ts";
import { isLive } from "../../state/tasks/task.ts";

/** The job whose services users change only one by one, as the clients of the Docker API do. */
export const STACK = "stack";

/** A command for one service of `spec`, by a user who has read `state`. That may be out of date. */
export function serviceCommand(prng: Prng, state: ClusterState, spec: JobSpec): UserCommand {
  const job = spec.name;
  const drawn = prng.pick(spec.services);
  const service = job === STACK ? prng.pick(["a", "b", "c"]) : drawn.name;
  const { modifiedIndex: ifIndex = 0, createdVersion = 0 } =
    state.serviceRecord(job, service) ?? {};
  const roll = ifIndex === 0 ? 100 : prng.below(100);
  if (roll < 30) return { kind: "service-remove", job, service, createdVersion };
  if (roll < 45) return { kind: "service-rollback", job, service, ifIndex };
  return { kind: "service-put", job, service: { ...drawn, name: service }, ifIndex };
}

/** Checks that each service has its record, and that no task of a removed one should run. */
export function checkRecords(state: ClusterState): void {
  for (const job of state.jobs.values()) {
    const names = job.spec.services.map(({ name }) => name);
    for (const name of [...names, ...(job.removed ?? []).map(({ service }) => service)]) {
      const hasRecord = state.serviceRecord(job.name, name) !== undefined;
      if (hasRecord !== (names.includes(name) && !job.removing))
        throw new Violation("records", `the record of ${job.name}.${name} is wrong`);
    }
    for (const task of job.removed === undefined ? [] : state.tasksOfJob(job.name))
      if (isLive(task) && isRemoved(job, task))
        throw new Violation("records", `${task.id} has outlived its service`);
  }
}

/** Checks that an index allows one update, and that the history of STACK has each update. */
export function checkServiceWrites(
  state: ClusterState,
  writes: readonly { readonly command: UserCommand; readonly version: number | null }[],
): void {
  const versions = state.versionsOf(STACK);
  const seen = new Set<string>();
  for (const { command, version } of writes) {
    if (command.kind !== "service-put" || version === null) continue;
    const { name, environment } = command.service;
    const read = `${command.job}.${name} at ${command.ifIndex}`;
    if (command.ifIndex > 0 && seen.has(read))
      throw new Violation("one service", `two users have updated ${read}`);
    seen.add(read);
    if (command.job !== STACK) continue;
    const [before, after] = [version - 1, version].map(
      (number) => versions.find((each) => each.version === number)?.services,
    );
    if (after?.some((each) => same(each.environment, environment)) === false)
      throw new Violation("one service", `version ${version} lacks the update of ${read}`);
    const [old, next] = [before, after].map((all) => all?.filter((each) => each.name !== name));
    if (old !== undefined && !same(old, next))
      throw new Violation("one service", `the update of ${read} has changed other services`);
  }
}
