import { Clock, isProblem } from "../../conditions/condition.ts";
import { runOf, startOf, verdictOf } from "../../conditions/tasks.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { parseIsoTime } from "../../lib/time.ts";
import { sentences } from "../../lib/words.ts";
import type { ServiceView } from "../../contract/jobs/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { isTakenOn } from "../../state/overlay/handover.ts";
import { portName } from "../../state/overlay/rows.ts";
import { hasLasted } from "../../state/tasks/task.ts";
import { isOver } from "../boundary.ts";
import type { Client } from "../client/client.ts";
import type { Move } from "./stages.ts";
import { poll } from "../client/poll.ts";

/* What the import waits for in orch. A look returns what is still missing, or null. */

export type Look = () => Promise<string | null>;
type Watched = Pick<Move, "name" | "job" | "service" | "needed" | "ports">;

const LOOK_MS = 250;
/** A task that crashes at its start seems to run for a moment. */
const STEADY_MS = 3_000;
const NEVER_LISTENS = "If it is not meant to listen there, remove the port in Swarm";

/** Waits until all looks are content in one round. Throws OrchError after `limitMs`. */
export async function waitFor(limitMs: number, looks: readonly Look[]): Promise<void> {
  const read = async (): Promise<string | null | undefined> =>
    (await Array.fromAsync(looks, (look) => look())).find(Boolean);
  // The service may be down meanwhile, so the import goes back to Swarm at the first silence.
  const missing = await poll(read, (text) => !text, { limitMs, everyMs: LOOK_MS, silenceMs: 0 });
  if (missing) throw failure(`After ${limitMs / 1000} s, ${missing}`);
}

export function failure(message: string): OrchError {
  return new OrchError(fault("rollout-failed", message, ""));
}

async function tasksOf(client: Client, { job, service }: Watched): Promise<readonly TaskView[]> {
  const tasks = await client.find("/v1/tasks", { job, all: true });
  return tasks?.filter((task) => task.service === service.name) ?? [];
}

interface Standing {
  readonly view: ServiceView | undefined;
  readonly tasks: readonly TaskView[];
  readonly trouble: string;
}

/**
 * Reads what the manager says about a service. The outcome of its deployment is not enough, because
 * that covers the whole job, and also the replicas that did not run in Swarm. Throws OrchError if
 * the service lacks tasks, and a deployment has given up on them since the date `sinceMs`, or a
 * task that keeps failing has crashed again since then.
 */
async function standingOf(client: Client, move: Watched, sinceMs: number): Promise<Standing> {
  const job = await client.get("/v1/jobs/{name}", { name: move.job });
  const view = job.services.find(({ name }) => name === move.service.name);
  const condition = job.conditions?.find(
    ({ subject }) => subject.name === `${move.job}.${move.service.name}`,
  );
  const trouble = `${move.name} is not healthy in orch${condition ? `: ${condition.cause}` : ""}`;
  const { finishedAt = null } = job.deployment ?? {};
  const hasOutcome = finishedAt !== null && parseIsoTime(finishedAt) >= sinceMs;
  const tasks = await tasksOf(client, move);
  // Nothing deploys a service again if what it has waited for is in another job.
  const stillCrashes =
    condition?.code === "keeps-failing" &&
    tasks.some((task) => task.pause === "restart" && startOf(task) >= sinceMs);
  const lacksTasks = (view?.healthy ?? 0) < move.needed;
  if ((hasOutcome || stillCrashes) && lacksTasks && condition && isProblem(condition))
    throw failure(trouble);
  return { view, tasks, trouble };
}

export function started(client: Client, move: Move, sinceMs: number): Look {
  return async () => {
    const { tasks, trouble } = await standingOf(client, move, sinceMs);
    const count = tasks.filter(
      ({ desired, startedAt }) => desired === "running" && startedAt !== null,
    ).length;
    return count >= move.needed ? null : trouble;
  };
}

export function healthy(client: Client, move: Watched, sinceMs: number): Look {
  return async () => {
    if (move.needed === 0) return null;
    const { view, tasks, trouble } = await standingOf(client, move, sinceMs);
    if (view?.rollout?.kind === "rollback" && view.healthy === 0)
      throw failure(`${move.name} was rolled back: ${view.rollout.failure}`);
    if (view?.outdated !== 0 || view.rollout?.state === "running") return trouble;
    // The service's condition names only its worst task, which may be one that is not needed.
    const ready = tasks.filter((task) => verdictOf(task, new Clock(client.dateMs)) === "ready");
    if (ready.length < move.needed) return trouble;
    const lasting = ready.filter((task) =>
      hasLasted(runOf(task), task.healthy ? 0 : STEADY_MS, client.dateMs),
    );
    if (lasting.length < move.needed) return `${move.name} has not run for long enough in orch`;
    const unchecked = lasting.find((task) => task.healthy === null);
    return unchecked ? whyUnreachable(client, move, unchecked.id) : null;
  };
}

/** Null if all tasks accept connections on one of the published TCP ports, or there is none. */
async function whyUnreachable(
  client: Client,
  { name, job, service, ports }: Watched,
  task: string,
): Promise<string | null> {
  let obstacle: string | null = null;
  for (const { container } of ports.filter(({ protocol }) => protocol === "tcp")) {
    const input = { id: task, name: `${service.name}.${job}`, port: container };
    const check = await client.find("/v1/tasks/{id}/reach/{name}", input);
    if (check?.ok === true) return null;
    const broken = check?.steps.find(({ result }) => result === "failed");
    const advice = broken?.step === "connection" ? NEVER_LISTENS : null;
    const cause = broken ? `: ${broken.message}. ${sentences(broken.hint, advice)}` : "";
    obstacle ??= `${name} does not answer on its ports in orch${cause}`;
  }
  return obstacle;
}

export function ended(client: Client, move: Move): Look {
  return async () =>
    (await tasksOf(client, move)).every(isOver) ? null : `${move.name} still runs in orch`;
}

/** `switched`: each node leads the ports to orch. `released`: Swarm no longer listens on them. */
export function portsAre(
  client: Client,
  moves: readonly Move[],
  goal: "switched" | "released",
): Look {
  return async () => {
    for (const { id, name, status, overlay } of await client.get("/v1/nodes")) {
      if (overlay?.status !== "on" || status === "down" || status === "left") continue;
      const live = await client.get("/v1/nodes/{id}/overlay", { id });
      const wanted = moves
        .flatMap(({ ports }) => ports.filter((port) => isTakenOn(port, id)))
        .map(portName);
      const closed = wanted.find((port) => !live.ports.includes(port));
      if (closed !== undefined) return `${name} does not lead port ${closed} to orch`;
      const refused = live.refusedPorts.find(({ port }) => wanted.includes(port));
      if (goal === "released" && refused !== undefined)
        return `${name} cannot hold port ${refused.port}: ${refused.reason}`;
    }
    return null;
  };
}
