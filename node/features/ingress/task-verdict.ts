import type { DomainView, IngressProblem } from "../../../contract/ingress.ts";
import { someInWords } from "../../../lib/words.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { type Protocol, protocolOf, PROTOCOLS, type Route } from "../../../state/ingress/routes.ts";
import type { Job } from "../../../state/jobs/job.ts";
import { needsAddress } from "../../../state/overlay/membership.ts";
import { isBatch } from "../../../state/services/slots.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { isTerminal, type Task } from "../../../state/tasks/task.ts";
import { graceMs, type ProbeResult } from "./probes/prober.ts";

/* Judges a route by its tasks alone. It does no I/O. */

/** How long the scheduler may take to create or place a task. */
const SCHEDULING_MS = 5_000;
/** With Docker's defaults, three checks that time out take this long. */
const HEALTH_MS = 180_000;

const IN_WORDS: Readonly<Record<Protocol, string>> = {
  http: "plain HTTP/1.1",
  https: "HTTP/1.1 with TLS",
  grpc: "HTTP/2 without TLS",
  grpcs: "HTTP/2 with TLS",
};

export type Verdict = Pick<DomainView, "state" | "problem">;

/** A program may wait for another task, so its grace counts from the job's last start. */
export function probedVerdict(
  route: Pick<Route, "port" | "protocol">,
  result: ProbeResult,
  tasksOfJob: readonly Task[],
  nowMs: number,
): Verdict {
  if (result.outcome === "answered") return { state: "serving", problem: null };
  const spanMs = graceMs(result.outcome, result.ports);
  const isYoung = (task: Task): boolean =>
    task.run === undefined &&
    !isHeld(task) &&
    isStarting(task, nowMs) &&
    Math.abs(nowMs - (task.startedAtMs ?? nowMs)) < spanMs;
  const isFailing = result.isFailing && !tasksOfJob.some(isYoung);
  const problem = probeProblem(route, { ...result, isFailing });
  if (isFailing) return { state: "failing", problem };
  return { state: "waiting", problem: { ...problem, hint: "orch continues by itself." } };
}

function probeProblem(
  route: Pick<Route, "port" | "protocol">,
  { outcome, ports, isFailing }: ProbeResult,
): IngressProblem {
  const where = `on port ${route.port}${isFailing ? "" : " yet"}`;
  const slow = "A program that starts slowly needs a `healthcheck`.";
  if (outcome === "silent") {
    const message = `The service has not answered a request ${where}`;
    return { code: "route-no-answer", message, hint: `See \`orch logs\`. ${slow}` };
  }
  if (outcome === "refused") {
    const instead = ports.length === 0 ? "" : `. It listens on ${someInWords(ports.map(String))}`;
    return {
      code: ports.length === 0 ? "route-no-port" : "route-port-closed",
      message: `The service does not listen ${where}${instead}`,
      hint: `Set \`port\` in \`x-orch.domain\`, and let the program listen on 0.0.0.0. ${slow}`,
    };
  }
  const wanted = IN_WORDS[protocolOf(route)];
  const wrong = `The service does not speak ${wanted} ${where}`;
  const spoken = PROTOCOLS.find((name) => name === outcome);
  if (spoken !== undefined) {
    const message = `${wrong}. It expects ${IN_WORDS[spoken]}`;
    const hint = `Set \`protocol: ${spoken}\` in \`x-orch.domain\`.`;
    return { code: "route-not-http", message, hint };
  }
  const what =
    outcome === "closed"
      ? "closes the connection without an answer"
      : "answers in another protocol";
  return {
    code: "route-not-http",
    message: `${wrong}. It ${what}`,
    hint: `Set \`port\` in \`x-orch.domain\` to a port with ${wanted}, or publish this one with \`ports\`.`,
  };
}

/** For a service of which no task gets requests. */
export function emptyVerdict(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  nowMs: number,
): Verdict {
  if (!needsAddress(service)) {
    const message = "The proxy cannot reach the service, because its job is not in the overlay";
    const hint = "`orch doctor` says why the nodes have no overlay. Then run the job again.";
    return { state: "failing", problem: { code: "route-no-overlay", message, hint } };
  }
  const newest = (name: string): readonly Task[] =>
    [...(state.slotsOfJob(job.name).get(name)?.values() ?? [])].flatMap((tasks) =>
      tasks.filter((task) => !isTerminal(task.state) || task === tasks.at(-1)),
    );
  // A task that waits for its dependencies comes as long as these do.
  const names = new Set([service.name]);
  for (const name of names)
    for (const task of newest(name).filter(isHeld))
      for (const each of task.spec.dependsOn) names.add(each.service);
  const mayCome = (name: string): boolean =>
    newest(name).some(
      (task) => isStarting(task, nowMs) || (name !== service.name && isReady(task)),
    );
  const isComing =
    nowMs - job.updatedAtMs < SCHEDULING_MS ||
    [...names].every(
      (name) => mayCome(name) || (name !== service.name && newest(name).length === 0),
    );
  const message = `The service has no healthy task${isComing ? " yet" : ""}`;
  const hint = `See \`orch job status ${job.name}\`.`;
  return {
    state: isComing ? "waiting" : "failing",
    problem: { code: "route-no-task", message, hint },
  };
}

function isHeld({ released, pause }: Task): boolean {
  return released === null || pause === "order";
}

function isReady({ state, healthy, spec }: Task): boolean {
  return state === "complete" || (state === "running" && (healthy !== false || isBatch(spec)));
}

/** Whether a task is on its way, or makes way for another, and nothing has gone wrong. */
function isStarting(task: Task, nowMs: number): boolean {
  if (task.desired === "stopped") return nowMs - (task.finishedAtMs ?? nowMs) < SCHEDULING_MS;
  if (isTerminal(task.state) || task.isFailing || task.rejections > 0) return false;
  if (task.node === null) return nowMs - task.createdAtMs < SCHEDULING_MS;
  if (task.state !== "running" || task.pause === "order") return true;
  const patienceMs = HEALTH_MS + (task.spec.health?.startPeriodMs ?? 0);
  return task.pause === null && task.attempts <= 1 && nowMs - (task.startedAtMs ?? 0) < patienceMs;
}
