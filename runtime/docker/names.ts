import type Docker from "dockerode";
import type { TaskId } from "../../state/ids.ts";
import { COMPOSE_PROJECT_LABEL } from "../../state/jobs/compose-identity.ts";
import type { Owner } from "../owner.ts";
import { CALL_MS, statusOf, withTimeout } from "./client.ts";
import { CLUSTER_LABEL, isOwn, NAME_LABEL, TASK_LABEL } from "./spec.ts";

/** Ends the name of a container of Compose while a task has its real one. */
const ASIDE = ".compose";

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
  async settle(task: TaskId, step: "start" | "stop" | "remove"): Promise<void> {
    const wanted = this.#wanted.get(task);
    if (wanted === undefined) return;
    const done = this.#last.then(() => this.#pass(wanted, step === "start" ? task : null));
    this.#last = done.catch(() => undefined);
    await done;
    if (step === "remove") this.#wanted.delete(task);
  }

  async #pass(
    { name, job }: { readonly name: string; readonly job: string },
    starting: TaskId | null,
  ): Promise<void> {
    const filters = { label: [`${COMPOSE_PROJECT_LABEL}=${job}`] };
    const newestFirst = await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listContainers({ all: true, filters, abortSignal }),
    );
    const own = newestFirst.filter(
      (each) => isOwn(each, this.#owner) && each.Labels[NAME_LABEL] === name,
    );
    const named = (wanted: string): Docker.ContainerInfo | undefined =>
      newestFirst.find(({ Names: names }) => names.includes(`/${wanted}`));
    const next =
      own.findLast(isRunning) ??
      own.find(({ Labels }) => Labels[TASK_LABEL] === starting) ??
      named(`${name}${ASIDE}`);
    const holder = named(name);
    if (next === undefined || next === holder || (holder && isRunning(holder))) return;
    if (holder && own.includes(holder))
      await this.#rename(holder, `${holder.Labels["com.docker.swarm.task.name"]}`);
    else if (holder && !(CLUSTER_LABEL in holder.Labels)) await this.#rename(holder, name + ASIDE);
    await this.#rename(next, name);
  }

  /** A container keeps its name if a stranger has the wanted one. Podman answers 500 to that. */
  async #rename({ Id }: Docker.ContainerInfo, name: string): Promise<void> {
    await withTimeout<unknown>(CALL_MS, () => this.#client.getContainer(Id).rename({ name })).catch(
      (error: unknown) => {
        if (statusOf(error) === null) throw error;
      },
    );
  }
}

function isRunning({ State }: Docker.ContainerInfo): boolean {
  return State === "running" || State === "paused";
}
