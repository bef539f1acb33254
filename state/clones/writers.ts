import { type Fault, fault } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import { namesOfJob } from "../data/clones.ts";
import type { DataState } from "../data/records.ts";
import type { JobSpec, ServiceSpec } from "../spec.ts";
import { isLive } from "../tasks/task.ts";
import { writtenData } from "../tasks/volume.ts";

/*
 * A rename copies neither a volume with a `name` nor a path of the machine, so the old and the new
 * job have these in common. Only one of them may write there.
 */

/**
 * Returns why the services of `spec` that are not `stopped` cannot run beside an earlier or later
 * name of their job. Whatever lets services run asks this where it asks for their ports.
 */
export function writerConflict(
  state: DataState,
  spec: JobSpec,
  stopped: readonly string[],
): Fault | null {
  if (state.featureLevel < 5) return null;
  for (const name of namesOfJob(state, spec.name)) {
    const other = name === spec.name ? undefined : state.jobs.get(name);
    if (other === undefined) continue;
    const wanted = mayRun(state, other.spec, other.removing ? null : other.stopped);
    // A service that others depend on runs on until those have stopped.
    const live = state.tasksOfJob(name).flatMap((task) => (isLive(task) ? task.spec : []));
    const own = { name: spec.name, services: mayRun(state, spec, stopped) };
    const common = commonData(own, { name, services: [...wanted, ...live] });
    if (common.length === 0) continue;
    const message = `${spec.name} cannot run beside ${name}, because a rename has left ${someInWords(common)} to both`;
    const hint = `Two writers can destroy that data. To use ${spec.name} instead, first run \`orch stop --wait ${name}\`.`;
    return fault("conflict", message, hint, { job: spec.name, holder: name, data: common });
  }
  return null;
}

/** The slots of an open rollout may still start the version that it comes from. */
function mayRun(
  state: DataState,
  { name, services }: JobSpec,
  stopped: readonly string[] | null,
): readonly ServiceSpec[] {
  const earlier = (state.jobs.get(name)?.rollouts ?? []).flatMap(({ from }) => from?.spec ?? []);
  return [...services, ...earlier].filter((each) => stopped?.includes(each.name) === false);
}

/** Returns the volumes and paths that both write to, unless a file declares them as shared. */
export function commonData(a: JobSpec, b: JobSpec): readonly string[] {
  const [own = [], others = []] = [a, b].map(({ name: job, services }) => {
    const volumes = services
      .flatMap((service) => service.volumes)
      .filter((mount) => !("replicas" in mount && mount.replicas === "share"));
    return [...new Set(writtenData({ job, volumes }))];
  });
  return own.filter((mine) =>
    others.some((its) => `${mine}/`.startsWith(`${its}/`) || its.startsWith(`${mine}/`)),
  );
}
