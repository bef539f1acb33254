import type { PlotChoice, PlotGroup, Plots, PlotSet, Subject } from "../../contract/page.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { UsageHistoryView, UsageQuery } from "../../contract/usage.ts";
import { pause } from "../../io/waits.ts";
import { faultOf } from "../../lib/errors.ts";
import { routeName } from "../../state/ingress/routes.ts";
import type { Client } from "../client/client.ts";
import { DeployMarks, touches } from "./deploy-marks.ts";
import { failedSet, groupOf, notesOf, trafficOf } from "./plots.ts";
import { TASK_STEP_MS, TaskPlot } from "./task-plot.ts";
import type { Watcher } from "./watcher.ts";

/** A read may ask every node, so a large cluster is read less often. */
const POLL_MS = { least: 5_000, eachNode: 200, most: 60_000 } as const;
const READ_MS = 15_000;
/** The feed looks this often whether the watcher has found what it needs. */
const LOOK_MS = 200;
/** A plot of services or routes has at most this many steps, because every node sends its own. */
const MAX_STEPS = 360;
const TRAFFIC_MINUTES = 5;

type Watched = Pick<Watcher, "snapshot" | "link">;

/** Reads the plots of one view, beside the view itself, which never waits for a silent node. */
export class PlotFeed {
  readonly #client: Client;
  readonly #watcher: Watched;
  readonly #subject: Subject;
  readonly #choice: PlotChoice;
  readonly #marks: DeployMarks;
  #task: TaskView | null = null;

  constructor(client: Client, watcher: Watched, subject: Subject, choice: PlotChoice) {
    this.#client = client;
    this.#watcher = watcher;
    this.#subject = subject;
    this.#choice = choice;
    this.#marks = new DeployMarks(client);
  }

  /** Runs until `signal` aborts. Each message has the parts that are new. */
  async run(send: (plots: Plots) => void, signal: AbortSignal): Promise<void> {
    const subject = this.#subject;
    if (!["overview", "node", "job", "task", "domains"].includes(subject.kind)) return;
    const tell = (plots: Plots): void => {
      if (!signal.aborted) send(plots);
    };
    if (subject.kind === "task") void this.#measure(subject.name, tell, signal);
    let last = { atMs: -Infinity, basis: "" };
    while (!signal.aborted) {
      const { link, snapshot } = this.#watcher;
      const { least, eachNode, most } = POLL_MS;
      const pollMs = Math.min(most, Math.max(least, snapshot.nodes.length * eachNode));
      const basis = `${link.kind} ${this.#routes.length > 0}`;
      const isDue = basis !== last.basis || performance.now() - last.atMs >= pollMs;
      if (isDue && link.kind !== "connecting") {
        await Promise.all([
          this.#usage().then((usage) => usage && tell({ usage })),
          this.#requests().then(tell),
        ]);
        last = { atMs: performance.now(), basis };
      }
      await pause(LOOK_MS, signal);
    }
  }

  get #routes(): NonNullable<Watched["snapshot"]["ingress"]["domains"]> {
    const subject = this.#subject;
    const all = this.#watcher.snapshot.ingress.domains ?? [];
    if (subject.kind === "job") return all.filter(({ job }) => job === subject.name);
    return subject.kind === "domains" ? all : [];
  }

  async #usage(): Promise<PlotSet | null> {
    const subject = this.#subject;
    try {
      if (subject.kind === "overview") return await this.#machines({ of: "cluster" });
      if (subject.kind === "node") return await this.#machines({ of: "node", name: subject.name });
      if (subject.kind === "job") return await this.#services(subject.name, null);
      if (subject.kind !== "task") return null;
      this.#task ??= await this.#client.get("/v1/tasks/{id}", { id: subject.name }, READ_MS);
      return await this.#services(this.#task.job, `${this.#task.job}.${this.#task.service}`);
    } catch (error) {
      return failedSet(faultOf(error));
    }
  }

  async #machines(query: Pick<UsageQuery, "of" | "name">): Promise<PlotSet> {
    const history = await this.#history({ ...query, step: 1 });
    const marks = await this.#marks.since(this.#watcher.snapshot.jobs, Date.parse(history.from));
    const logs = { kind: "output", name: null } as const;
    const groups = history.series.map((each) => groupOf(history, each, { title: "", logs, marks }));
    // What a node has measured itself needs no witnesses.
    const own = history.series[0]?.name;
    const isWhole = query.of === "node" && history.lacks.every(({ node }) => node !== own);
    return { groups, notes: isWhole ? [] : notesOf(history.lacks, "machines") };
  }

  async #services(job: string, only: string | null): Promise<PlotSet> {
    const history = await this.#history({ of: "job", name: job });
    const jobs = this.#watcher.snapshot.jobs.filter(({ name }) => name === job);
    const all = await this.#marks.since(jobs, Date.parse(history.from));
    const groups = history.series
      .filter(({ name }) => only === null || name === only)
      .map((each): PlotGroup => {
        const { name } = each;
        const title = only === null ? name.slice(job.length + 1) : `All tasks of ${name}`;
        const marks = all.filter((mark) => touches(mark, name));
        return groupOf(history, each, { title, logs: { kind: "output", name }, marks });
      });
    return { groups, notes: notesOf(history.lacks, "tasks") };
  }

  async #requests(): Promise<Plots> {
    const routes = this.#routes;
    if (routes.length === 0) return {};
    const chosen = routes.find((each) => routeName(each) === this.#choice.route);
    const [first] = routes.toSorted((a, b) => (routeName(a) < routeName(b) ? -1 : 1));
    const route = chosen ?? (this.#subject.kind === "job" ? first : undefined);
    const name = route && routeName(route);
    try {
      const [history, recent] = await Promise.all([
        this.#history({ of: "route", ...(name && { name }) }),
        this.#history({ of: "routes", minutes: TRAFFIC_MINUTES, step: TRAFFIC_MINUTES }),
      ]);
      const served = new Set((route ? [route] : routes).map(({ job }) => job));
      const jobs = this.#watcher.snapshot.jobs.filter((job) => served.has(job.name));
      const marks = await this.#marks.since(jobs, Date.parse(history.from));
      const logs = { kind: "requests", name: route?.domain ?? null } as const;
      const title = name ?? "";
      const groups = history.series.map((each) => groupOf(history, each, { title, logs, marks }));
      const requests = { groups, notes: notesOf(history.lacks, "requests") };
      return { requests, traffic: trafficOf(recent) };
    } catch (error) {
      return { requests: failedSet(faultOf(error)), traffic: null };
    }
  }

  #history(query: UsageQuery): Promise<UsageHistoryView> {
    const { minutes } = this.#choice;
    const step = Math.ceil(minutes / MAX_STEPS);
    return this.#client.get("/v1/usage", { minutes, step, ...query }, READ_MS);
  }

  async #measure(id: string, tell: (plots: Plots) => void, signal: AbortSignal): Promise<void> {
    const plot = new TaskPlot();
    while (!signal.aborted) {
      const all = [...this.#watcher.snapshot.tasks.values()].flat();
      const runs = all.some(
        (task) => [task.id, task.slot].includes(id) && task.state === "running",
      );
      if (runs) {
        const [stats] = await this.#client
          .get("/v1/tasks/{id}/stats", { id }, READ_MS)
          .catch(() => []);
        plot.add(stats?.usage ?? null, this.#client.dateMs);
        tell({ task: plot.group(id) });
      }
      await pause(TASK_STEP_MS, signal);
    }
  }
}
