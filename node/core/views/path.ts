import { fault } from "../../../lib/errors.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import { listInWords } from "../../../lib/words.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { slotName } from "../../../state/ids.ts";
import { needsAddress, whyNoOverlay } from "../../../state/overlay/membership.ts";
import { networkKeys, networksOf } from "../../../state/overlay/networks.ts";
import { targetsOf } from "../../../state/overlay/targets.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import type { Task } from "../../../state/task.ts";
import type { Query } from "../request.ts";
import { failed, passed } from "./check-step.ts";
import { jobView } from "./job.ts";
import type { CheckStepView, PathView } from "./overlay-types.ts";
import { allServices, endpointsOf, endpointView, type JobService } from "./overlay.ts";
import type { QueryResult } from "./query.ts";

type PathQuery = Extract<Query, { kind: "path" }>;

/** The first steps of `orch network check`. The caller's node makes the others. */
export function findPath(state: ClusterState, query: PathQuery): QueryResult {
  const { from } = query;
  const tasks = [...state.tasks.values()].filter(({ id, job, service, slot }) =>
    [id, `${job}.${service}`, slotName(job, service, slot)].includes(from),
  );
  const caller = tasks.find(isRunning) ?? tasks.at(-1);
  if (caller !== undefined) return { kind: "ok", body: pathFrom(state, caller, query) };
  const hint = didYouMean(
    from,
    allServices(state).map(({ key }) => key),
    "orch ps",
  );
  const message = `There is no task, slot or JOB.SERVICE with tasks that is called "${from}"`;
  return { kind: "refused", fault: fault("not-found", message, hint, { task: from }) };
}

function isRunning({ state, pause }: Task): boolean {
  return state === "running" && pause === null;
}

function pathFrom(state: ClusterState, caller: Task, { to, port }: PathQuery): PathView {
  const steps: CheckStepView[] = [];
  const broken = { steps, trial: null };
  const passes = (step: CheckStepView): boolean => {
    steps.push(step);
    return step.result === "ok";
  };
  const node = caller.node === null ? undefined : state.nodes.get(caller.node);
  if (!passes(callerStep(state, caller)) || node === undefined) return broken;
  const whole = findService(state, caller, to);
  const [, prefix, rest = to] =
    (whole === undefined ? /^(tasks|\d+)\.(.+)$/i.exec(to) : null) ?? [];
  const target = whole ?? findService(state, caller, rest);
  if (!passes(serviceStep(state, caller, to, target)) || target === undefined) return broken;
  if (!passes(networkStep(caller, target))) return broken;
  const { key, job, service } = target;
  const slot = Number(prefix);
  const endpoints = endpointsOf(state, target).filter(
    (row) => Number.isNaN(slot) || row.slot === slot,
  );
  const targets = targetsOf(endpoints, new Set()).map((row) => ({
    ...endpointView(state, row),
    node: row.node,
  }));
  if (!passes(healthStep(state, target, targets.length))) return broken;
  const isDirect =
    prefix !== undefined || (service.endpointMode === "dnsrr" && caller.address !== null);
  const trial = {
    node: node.id,
    nodeName: node.name,
    task: caller.id,
    caller: caller.address,
    name: to === key || to === service.overlay?.address ? `${service.name}.${job.name}` : to,
    address: isDirect ? null : (service.overlay?.address ?? null),
    port: port ?? tcpPort(service),
    targets,
  };
  return { steps, trial };
}

function callerStep(state: ClusterState, task: Task): CheckStepView {
  const slot = slotName(task.job, task.service, task.slot);
  const node = task.node === null ? undefined : state.nodes.get(task.node);
  if (!isRunning(task) || node === undefined)
    return failed(
      "caller",
      `${slot} does not run now`,
      `See \`orch ps ${task.job}\`, or check from another service of its network.`,
    );
  const reason = whyNoOverlay(node);
  if (reason !== null)
    return failed(
      "caller",
      `${slot} runs on ${node.name}, which has no overlay, because ${reason}`,
      "It finds only containers on the same engine by name. This check cannot follow that path.",
    );
  if (task.address === null && task.spec.image !== null)
    return failed("caller", `${slot} has no address in the overlay`, outsideHint(task.spec));
  return passed(
    "caller",
    `${slot} runs on ${node.name} ${task.address === null ? "as a process" : `at ${task.address}`}`,
  );
}

function outsideHint({ image, options }: ServiceSpec): string {
  if (image === null) return "A process can be reached only at the ports of its machine.";
  if (options.networkMode !== undefined)
    return "It has a `network_mode`. If it uses the network of another service, check that service.";
  return "It uses the networks of its engine. Run its job again when all its nodes have the overlay.";
}

/** Also finds a service that the caller cannot see, so that a later step can say why. */
function findService(state: ClusterState, caller: Task, name: string): JobService | undefined {
  const wanted = name.toLowerCase().replace(/\.$/, "");
  const rank = (member: JobService): number =>
    (sharedNetworks(caller, member).length > 0 ? 0 : 2) + (member.job.name === caller.job ? 0 : 1);
  return allServices(state)
    .filter((member) => namesOf(member).some((each) => each?.toLowerCase() === wanted))
    .toSorted((a, b) => rank(a) - rank(b))[0];
}

function namesOf({ key, job, service }: JobService): readonly (string | null | undefined)[] {
  const { name, options, overlay } = service;
  const aliases = networksOf(service).flatMap((network) => network.aliases ?? []);
  const full = [key, `${name}.${job.name}`, `${job.name}_${name}`];
  return [name, ...full, ...aliases, options.containerName, options.hostname, overlay?.address];
}

function sharedNetworks(caller: Task, { job, service }: JobService): readonly string[] {
  const own = networkKeys(caller.job, caller.spec);
  return networkKeys(job.name, service).filter((key) => own.includes(key));
}

function serviceStep(
  state: ClusterState,
  caller: Task,
  name: string,
  target: JobService | undefined,
): CheckStepView {
  if (target === undefined) {
    const names = allServices(state).map(({ key, job, service }) =>
      job.name === caller.job ? service.name : key,
    );
    return failed(
      "service",
      `no service is called "${name}"`,
      didYouMean(name, names, "orch service ls"),
    );
  }
  const { key, service } = target;
  if (needsAddress(service))
    return passed("service", `${key} has the address ${service.overlay?.address}`);
  return failed("service", `${key} has no address in the overlay`, outsideHint(service));
}

function networkStep(caller: Task, target: JobService): CheckStepView {
  const { key, job, service } = target;
  const isOwn = job.name === caller.job;
  if (caller.address === null) {
    const rule = "a process reaches the services of its own job";
    return isOwn
      ? passed("network", rule)
      : failed("network", `${rule}, but not ${key}`, "Use a published port.");
  }
  const shared = sharedNetworks(caller, target);
  if (shared.length > 0) return passed("network", `both are in ${listInWords(shared)}`);
  const [own, theirs] = [networkKeys(caller.job, caller.spec), networkKeys(job.name, service)];
  return failed(
    "network",
    `the caller is in ${listInWords(own)}, but ${key} is in ${listInWords(theirs)}`,
    isOwn
      ? "Name one network under `networks` of both services."
      : `Let the caller join ${theirs[0]} as a network with \`external: true\`.`,
  );
}

function healthStep(
  state: ClusterState,
  { key, job, service }: JobService,
  count: number,
): CheckStepView {
  if (count > 0)
    return passed(
      "health",
      count === 1 ? "1 task takes connections" : `${count} tasks take connections`,
    );
  const why = jobView(state, job).services.find(({ name }) => name === service.name)?.message ?? "";
  return failed(
    "health",
    `the name leads to no healthy task${why === "" ? "" : `: ${why}`}`,
    `See \`orch ps ${job.name}\` and \`orch logs ${key}\`.`,
  );
}

function tcpPort({ ports, options }: ServiceSpec): number | null {
  const exposed = options.expose?.find((port) => !port.endsWith("udp"));
  const published = ports.find(({ protocol }) => protocol === "tcp");
  return published?.container ?? (exposed === undefined ? null : Number.parseInt(exposed, 10));
}
