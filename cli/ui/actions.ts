import type { JobSpecView, JobView, ServiceView } from "../../contract/jobs/jobs.ts";
import type { TaskPlanView } from "../../contract/jobs/history.ts";
import type { DrainTaskView, DrainView } from "../../contract/maintenance.ts";
import type { Action, Preview } from "../../contract/page.ts";
import { present } from "../../lib/assert.ts";
import { fault, faultOf, OrchError } from "../../lib/errors.ts";
import { counted, sentences, listInWords, someInWords } from "../../lib/words.ts";
import { withDependents } from "../../state/jobs/steps.ts";
import { MAX_REPLICAS } from "../../state/schemas/services/service.ts";
import type { Client } from "../client/client.ts";
import { requireService } from "../target.ts";
import type { Orch } from "../output/command-line.ts";
import type { InputOf } from "../../contract/calls.ts";

type Route =
  | `POST /v1/nodes/{id}/${"drain" | "uncordon"}`
  | `POST /v1/jobs/{name}/${"scale" | "restart" | "rollback"}`;

/** What an action would do, and the request that does exactly that. */
export interface Proposal {
  readonly preview: Preview;
  readonly route: Route;
  readonly input: InputOf<Route>;
  /** The cluster refuses the request if the job has changed since the preview. */
  readonly ifVersion: number | null;
}

type Reader = Pick<Client, "get" | "ask">;
const PLANNED = {
  place: "will start",
  restart: "will be replaced",
  stop: "will stop",
  wait: "will find no node",
} as const;

type Parts = Partial<Omit<Preview, "command">> & {
  readonly words: readonly string[];
  readonly input: InputOf<Route>;
};

/** Changes nothing. Throws OrchError if the action makes no sense. */
export async function propose(client: Reader, action: Action, orch: Orch): Promise<Proposal> {
  const whole = (
    { words, input, ...parts }: Parts,
    route: Route,
    ifVersion: number | null,
  ): Proposal => ({
    preview: { effects: [], warnings: [], diff: null, ...parts, command: orch(...words) },
    route,
    input,
    ifVersion,
  });
  if ("node" in action) {
    const view = await client.get("/v1/nodes/{id}/drain", { id: action.node });
    return action.kind === "drain"
      ? whole(drain(view), "POST /v1/nodes/{id}/drain", null)
      : whole(undrain(view), "POST /v1/nodes/{id}/uncordon", null);
  }
  const job = await client.get("/v1/jobs/{name}/spec", { name: action.job });
  const parts =
    action.kind === "rollback"
      ? await rollback(client, job, action.to)
      : action.kind === "scale"
        ? await scale(client, job, serviceOf(job, action.service), action.replicas)
        : restart(job, action.service);
  return whole(parts, `POST /v1/jobs/{name}/${action.kind}`, job.version);
}

function serviceOf(job: JobView, name: string): ServiceView {
  requireService(job, name);
  return present(
    job.services.find((each) => each.name === name),
    "the job has the service",
  );
}

async function scale(
  client: Reader,
  job: JobSpecView,
  service: ServiceView,
  after: number,
): Promise<Parts> {
  const { name, type, replicas: before } = service;
  const target = `${job.name}.${name}`;
  if (type === "system" || type === "system-batch")
    throw refusal(`${target} is global, so it has one task on each node`);
  if (after > MAX_REPLICAS) throw refusal(`A service can have at most ${MAX_REPLICAS} replicas`);
  const input = { name: job.name, body: { replicas: { [name]: after } } };
  const request = { words: ["scale", `${target}=${after}`], input };
  if (after === before)
    return {
      ...request,
      effects: [`Nothing changes, because ${target} has ${counted(after, "replica")}.`],
    };
  const plan = await planned(client.ask("/v1/jobs/{name}/scale/plan", input));
  const effects = job.stopped.includes(name)
    ? ["It is stopped, and stays so."]
    : service.schedule === undefined
      ? plan.effects
      : ["That is the number of tasks in each later run."];
  const end = after === 0 ? [`${target} will no longer run.`] : [];
  return {
    ...request,
    effects: [`${target} goes from ${before} to ${counted(after, "replica")}.`, ...effects],
    warnings: [...plan.warnings, ...end, ...retries(job)],
  };
}

/** Puts the cluster's plan into words. Throws OrchError if the cluster would refuse the change. */
async function planned(
  answer: Promise<TaskPlanView>,
): Promise<Pick<Preview, "effects" | "warnings">> {
  const plan = await answer.catch((error: unknown) => {
    // A node of the previous release lacks the route.
    if (["too-old", "not-found"].includes(faultOf(error).code)) return null;
    throw error;
  });
  if (plan === null)
    return {
      effects: [],
      warnings: ["The cluster cannot plan this until its upgrade is finalized."],
    };
  const words = (action: keyof typeof PLANNED): readonly string[] => {
    const [count, steps] = [plan.counts[action], plan.steps.filter((it) => it.action === action)];
    if (count === 0) return [];
    const slots = steps.length === count ? `: ${someInWords(steps.map(({ slot }) => slot))}` : "";
    const why = action === "wait" ? (steps[0]?.message ?? null) : null;
    return [sentences(`${counted(count, "task")} ${PLANNED[action]}${slots}`, why)];
  };
  return {
    effects: (["place", "restart", "stop"] as const).flatMap(words),
    warnings: words("wait"),
  };
}

/** Every new version of a job gives its failed batch work another try. */
function retries({ name: job, services }: JobView): readonly string[] {
  return services
    .filter(({ failed = 0, schedule }) => failed > 0 && schedule === undefined)
    .map(({ name }) => `The failed work of ${job}.${name} is tried again.`);
}

function restart(job: JobSpecView, service: string | null): Parts {
  const target = service === null ? job.name : `${job.name}.${service}`;
  const named = service === null ? job.services : [serviceOf(job, service)];
  const asked = named.map(({ name }) => name).filter((name) => !job.stopped.includes(name));
  if (asked.length === 0) throw refusal(`${target} is stopped`);
  const names = withDependents(job.spec, asked);
  const restarted = job.services.filter(
    ({ name, schedule }) =>
      names.has(name) && !job.stopped.includes(name) && schedule === undefined,
  );
  if (restarted.length === 0) throw refusal(`${target} runs only on its schedule`);
  const repeated = restarted
    .filter(({ complete }) => complete > 0)
    .map(({ name }) => `${job.name}.${name} has completed, and runs again.`);
  return {
    effects: [
      ...restarted.map(
        ({ name, desired }) => `${job.name}.${name} restarts ${counted(desired, "task")}.`,
      ),
      "They restart one by one, and keep their containers. A single task leaves a short gap.",
    ],
    warnings: [...repeated, ...retries(job)],
    words: ["restart", target],
    input: { name: job.name, body: { service } },
  };
}

async function rollback(client: Reader, job: JobView, wanted: number | null): Promise<Parts> {
  const versions = await client.get("/v1/jobs/{name}/history", { name: job.name });
  const target = versions.find((each) =>
    wanted === null ? each.isRollbackTarget : each.version === wanted,
  );
  if (target === undefined)
    throw refusal(
      `${job.name} has no ${wanted === null ? "earlier version that differs and has not failed" : `version ${wanted}`}`,
    );
  const { version, status } = target;
  const diff = await client.get("/v1/jobs/{name}/diff", {
    name: job.name,
    from: job.version,
    to: version,
  });
  const plan = await planned(
    client.get("/v1/jobs/{name}/rollback/plan", { name: job.name, to: version }),
  );
  return {
    effects: [
      `${job.name} gets the services, configs and secrets of version ${version}.`,
      diff.services.length === 0
        ? "No service differs from the present version."
        : `This changes ${someInWords(diff.services.map(({ service }) => service))}. Data in volumes stays as it is.`,
    ],
    warnings: [
      ...plan.warnings,
      ...(status === "failed" ? [`Version ${version} has failed before.`] : []),
      ...(job.status === "stopped" ? [`${job.name} is stopped, and stays so.`] : []),
      ...(diff.services.length > 0 ? retries(job) : []),
    ],
    diff,
    words: ["rollback", job.name, "--to", String(version)],
    input: { name: job.name, body: { to: version } },
  };
}

const STEPS: Readonly<Record<Exclude<DrainTaskView["step"], "stays">, string>> = {
  moves: "will move to other nodes",
  stops: "will stop",
  finishes: "will run to the end",
  last: "will stop last",
};

function drain({ node, name, tasks, leftBehind = [] }: DrainView): Parts {
  const effects = Object.entries(STEPS).flatMap(([step, text]) => {
    const slots = tasks.filter((task) => task.step === step).map(({ slot }) => slot);
    return slots.length === 0 ? [] : `${someInWords(slots)} ${text}.`;
  });
  return {
    effects: [`${name} takes no new tasks.`, ...effects],
    warnings: [
      ...tasks
        .filter(({ step }) => step === "stays")
        .map(({ slot, message }) => sentences(`${slot} cannot move, and stays: ${message}`)),
      ...leftBehind.map(({ slot, data }) => `${slot} moves without ${listInWords(data)}.`),
    ],
    words: ["node", "drain", name],
    input: { id: node },
  };
}

function undrain({ node, name }: DrainView): Parts {
  const effects = [`${name} takes new tasks again.`, "Tasks that have moved stay where they are."];
  return { effects, words: ["node", "undrain", name], input: { id: node } };
}

function refusal(message: string): OrchError {
  return new OrchError(fault("conflict", message, ""));
}
