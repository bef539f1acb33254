import type Docker from "dockerode";
import type { TaskId } from "../../state/ids.ts";
import { COMPOSE_PROJECT_LABEL } from "../../state/jobs/compose-identity.ts";
import type { Owner } from "../owner.ts";
import { CALL_MS, statusOf, withTimeout } from "./client.ts";
import { CLUSTER_LABEL, isOwn, NAME_LABEL, TASK_LABEL } from "./spec.ts";

/** Ends the name of a container of Compose while a task has its real one. */
const ASIDE = ".compose";

type Listed = Pick<Docker.ContainerInfo, "Id" | "Names" | "Labels" | "State">;

interface Step {
  readonly kind: "start" | "stop" | "remove";
  readonly task: TaskId;
}

/**
 * Gives a service's `container_name` to the container that runs. A slot has several containers, and
 * after a take-over also a stopped one of Compose, so the name passes on at each start and stop.
 */
export class Names {
  readonly #client: Docker;
  readonly #owner: Owner;
  readonly #wanted = new Map<TaskId, { readonly name: string; readonly job: string }>();
  /** Two renamings at once could both find the name free. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(client: Docker, owner: Owner) {
    this.#client = client;
    this.#owner = owner;
  }

  /** Takes the labels of a task's container. */
  note(task: TaskId, labels: Readonly<Record<string, string | undefined>> | undefined): void {
    const [name, job] = [labels?.[NAME_LABEL], labels?.[COMPOSE_PROJECT_LABEL]];
    if (name && job) this.#wanted.set(task, { name, job });
  }

  /** Call this before a start, and after a stop or removal. Throws the client's errors. */
  async settle(task: TaskId, step: Step["kind"]): Promise<void> {
    const wanted = this.#wanted.get(task);
    if (wanted === undefined) return;
    const done = this.#last.then(() => this.#pass(wanted.job, wanted.name, { kind: step, task }));
    this.#last = done.catch(() => undefined);
    await done;
    if (step === "remove") this.#wanted.delete(task);
  }

  async #pass(job: string, name: string, step: Step): Promise<void> {
    const filters = { label: [`${COMPOSE_PROJECT_LABEL}=${job}`] };
    const newestFirst = await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listContainers({ all: true, filters, abortSignal }),
    );
    for (const [id, next] of renamings(newestFirst, this.#owner, name, step))
      await this.#rename(id, next);
  }

  /** A container keeps its name if a stranger has the wanted one. Podman answers 500 to that. */
  async #rename(id: string, name: string): Promise<void> {
    await withTimeout<unknown>(CALL_MS, () => this.#client.getContainer(id).rename({ name })).catch(
      (error: unknown) => {
        if (statusOf(error) === null) throw error;
      },
    );
  }
}

/** Returns the ids of the project's containers that get a new name at this step, with that name. */
export function renamings(
  newestFirst: readonly Listed[],
  owner: Owner,
  name: string,
  { kind, task }: Step,
): readonly (readonly [id: string, name: string])[] {
  const own = newestFirst.filter((each) => isOwn(each, owner) && each.Labels[NAME_LABEL] === name);
  const named = (wanted: string): Listed | undefined =>
    newestFirst.find(({ Names: names }) => names.includes(`/${wanted}`));
  const [holder, ofTask] = [named(name), own.find(({ Labels }) => Labels[TASK_LABEL] === task)];
  const user = own.findLast(isRunning) ?? (kind === "start" ? ofTask : undefined);
  if (holder && (holder === user || isRunning(holder))) return [];
  // A tool may have stopped the holder, and will start it by this name.
  if (holder && user === undefined && holder !== ofTask) return [];
  const next = user ?? named(name + ASIDE);
  const taking = next === undefined ? [] : [[next.Id, name] as const];
  if (holder === undefined) return taking;
  // Even if nothing takes the name now, Compose or another job may need it.
  if (own.includes(holder))
    return [[holder.Id, `${holder.Labels["com.docker.swarm.task.name"]}`], ...taking];
  return CLUSTER_LABEL in holder.Labels ? [] : [[holder.Id, name + ASIDE], ...taking];
}

function isRunning({ State }: Listed): boolean {
  return State === "running" || State === "paused";
}
