import { closedPort } from "../../conditions/tasks.ts";
import { portsToWatch } from "../../lib/net/watched-ports.ts";
import { someInWords } from "../../lib/words.ts";
import type { ServiceView } from "../../contract/jobs/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { Client } from "../client/client.ts";

const ASK_MS = 4_000;

/** Remembers on which ports the tasks of a job were seen to listen. */
export class PortWatch {
  /** The last known ports of each task. */
  readonly #known = new Map<string, readonly number[]>();
  /** For each service, the ports on which any of its tasks has listened. */
  readonly #opened = new Map<string, ReadonlySet<number>>();
  #routes = new Map<string, ServiceView["routes"]>();
  readonly #notesRoutes: boolean;

  /** `notesRoutes` is false for a command that explains the ports of routes itself. */
  constructor({ notesRoutes }: { readonly notesRoutes: boolean } = { notesRoutes: true }) {
    this.#notesRoutes = notesRoutes;
  }

  /** Asks the nodes, if that can tell anything about `tasks`. A failed read changes nothing. */
  async look(
    client: Pick<Client, "get">,
    tasks: readonly TaskView[],
    services: readonly ServiceView[] = [],
  ): Promise<void> {
    const routed = services.filter(({ routes }) => routes !== undefined);
    this.#routes = new Map(routed.map(({ name, routes }) => [name, routes]));
    const job = tasks.find((task) => this.#portsOf(task).length > 0)?.job;
    if (job === undefined) return;
    const input = { name: job, all: routed.length > 0 || undefined };
    const views = await client.get("/v1/jobs/{name}/listeners", input, ASK_MS).catch(() => []);
    for (const { task, service, ports } of views) {
      if (ports === null) continue;
      this.#known.set(task, ports);
      this.#opened.set(service, new Set([...(this.#opened.get(service) ?? []), ...ports]));
    }
  }

  /** A port that the task lacks, although another task of its service has opened it. */
  closedPort(task: TaskView): number | undefined {
    const [listens = null, opened] = [this.#known.get(task.id), this.#opened.get(task.service)];
    return opened && closedPort(task, this.#routes.get(task.service), listens, opened);
  }

  /** Returns lines about closed ports, also of services that listen on no published port. */
  notes(tasks: readonly TaskView[]): readonly string[] {
    const lines = tasks.flatMap((task) => {
      const closed = this.closedPort(task);
      if (closed !== undefined) return `${task.slot} does not listen on port ${closed} yet.`;
      const others = [...(this.#opened.get(task.service) ?? [])];
      // Files often publish ports that they do not use, but the port of a route is always needed.
      const isNeeded = (port: number): boolean =>
        this.#routes.get(task.service)?.some((route) => route.port === port) === true
          ? this.#notesRoutes
          : !this.#portsOf(task).some((each) => others.includes(each));
      const ports = this.#portsOf(task).filter((port) => !others.includes(port) && isNeeded(port));
      if (ports.length === 0 || !this.#known.has(task.id)) return [];
      const instead = others.length === 0 ? "" : ` It listens on ${inWords(others)}.`;
      return `Nothing listens on ${inWords(ports)} of ${task.job}.${task.service} yet.${instead}`;
    });
    return [...new Set(lines)];
  }

  #portsOf(task: TaskView): readonly number[] {
    return portsToWatch(task, this.#routes.get(task.service));
  }
}

function inWords(ports: readonly number[]): string {
  return `${ports.length === 1 ? "port" : "ports"} ${someInWords(ports.map(String))}`;
}
