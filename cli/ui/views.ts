import { jobOf } from "../../conditions/condition.ts";
import { headline } from "../overview.ts";
import { isAway } from "../../conditions/machines.ts";
import type { ImageView } from "../../contract/artifacts.ts";
import type { EventView } from "../../contract/cluster.ts";
import type { DeploymentEntry } from "../../contract/git.ts";
import { withoutValues } from "../../contract/jobs/hidden-values.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { Badged, Build, EventRow, Finding, Subject, View } from "../../contract/page.ts";
import type { NodeView } from "../../contract/nodes.ts";
import { unreachable } from "../../lib/assert.ts";
import { type Fault, fault, faultOf, OrchError } from "../../lib/errors.ts";
import type { Client } from "../client/client.ts";
import { noteworthy } from "../volume-data.ts";
import {
  deploymentBadge,
  findingOf,
  jobBadge,
  nodeBadge,
  snapshotBadge,
  taskBadge,
} from "./badges.ts";
import { domainsView, routeRows } from "./domains.ts";
import { pictureOf, rowsOf, usageOf } from "./picture.ts";
import type { Watcher } from "./watcher.ts";
import { WhatIfWatch } from "./what-if.ts";
import type { Orch } from "../output/command-line.ts";
import type { AnswerOf, InputOf, StalePath } from "../../contract/calls.ts";

const READ_MS = 4_000;
/** For a list of images, the manager asks the holders. */
const IMAGES_MS = 10_000;
/** In a larger job, the ended tasks of a slot are not looked up. */
const MAX_LISTED_TASKS = 100;
const RECENT_EVENTS = 12;
/** These do not pass by waiting, so "cannot be read now" would mislead. */
const REFUSALS: readonly Fault["code"][] = ["too-old", "forbidden", "not-found"];

/** Makes the views for all pages, from the watcher's snapshot and a few small reads. */
export class Views {
  readonly #client: Client;
  readonly #watcher: Watcher;
  readonly #orch: Orch;
  readonly #whatIf: WhatIfWatch;
  #images: { readonly atMs: number; readonly list: Promise<readonly ImageView[] | null> } | null =
    null;

  constructor(client: Client, watcher: Watcher, orch: Orch) {
    this.#client = client;
    this.#watcher = watcher;
    this.#orch = orch;
    this.#whatIf = new WhatIfWatch(client, orch);
  }

  get #findings(): readonly Finding[] {
    return this.#watcher.snapshot.conditions.map((each) => findingOf(each, this.#orch));
  }

  /** Throws OrchError `not-found`, or another refusal of the cluster. */
  async of(subject: Subject): Promise<View> {
    const { snapshot } = this.#watcher;
    const { kind } = subject;
    switch (kind) {
      case "overview": {
        const recent = { events: this.#recent(() => true) };
        const found = { headline: headline(snapshot.conditions), findings: this.#findings };
        return { kind, ...found, ...pictureOf(snapshot, this.#client.dateMs), ...recent };
      }
      case "jobs": {
        const byJob = Map.groupBy(snapshot.conditions, jobOf);
        const jobs = snapshot.jobs.map((job) => ({
          ...job,
          badge: jobBadge(job, byJob.get(job.name)),
        }));
        return { kind, jobs: snapshot.cluster && jobs };
      }
      case "nodes":
        return { kind, nodes: snapshot.nodes.map(shownNode) };
      case "events": {
        const isCut = this.#watcher.hasDroppedEvents;
        return { kind, events: this.#recent(() => true, Infinity), isCut };
      }
      case "logs": {
        const targets = snapshot.jobs.flatMap(({ name, services }) => [
          name,
          ...(services.length > 1 ? services.map((each) => `${name}.${each.name}`) : []),
        ]);
        return { kind, targets };
      }
      case "requests":
        return { kind };
      case "domains":
        return domainsView(snapshot.ingress, this.#orch);
      case "storage":
        return this.#storage();
      case "what-if":
        if (this.#watcher.link.kind === "live") return this.#whatIf.view();
        throw this.#missing("the loss of a node");
      case "job":
        return this.#job(subject);
      case "history":
        return this.#history(subject);
      case "deployments":
        return this.#deployments(subject);
      case "task":
        return this.#task(subject.name);
      case "node":
        return this.#node(subject.name);
      default:
        return unreachable(kind);
    }
  }

  async #storage(): Promise<View> {
    if (this.#images === null || performance.now() - this.#images.atMs > IMAGES_MS) {
      const list = this.#client.get("/v1/images", {}, IMAGES_MS).catch(() => null);
      this.#images = { atMs: performance.now(), list };
    }
    const data = await this.#read("/v1/volume-data", { measure: true });
    const images = this.#watcher.link.kind === "live" ? await this.#images.list : null;
    return {
      kind: "storage",
      volumes: data?.volumes ?? null,
      images,
      ...(data && noteworthy(data)),
    };
  }

  async #job({ name, reveals }: Extract<Subject, { kind: "job" }>): Promise<View> {
    const job = this.#jobNamed(name);
    const { nodes, tasks, conditions, ingress } = this.#watcher.snapshot;
    // The task at which an update has failed has often ended, and left the list.
    const failed = conditions.find(
      (each) => jobOf(each) === name && each.code.startsWith("update-"),
    );
    const culprit = failed?.task ? await this.#read("/v1/tasks/{id}", { id: failed.task }) : null;
    const own = [...(culprit ? [culprit] : []), ...(tasks.get(name) ?? [])];
    const whole = reveals ? await this.#read("/v1/jobs/{name}/spec", { name }) : null;
    const [data, snapshots] = await Promise.all([
      this.#read("/v1/volume-data", {}),
      this.#read("/v1/jobs/{name}/snapshots", { name }),
    ]);
    // A shared volume belongs to the job that has first used it.
    const ids = new Set(own.map(({ id }) => id));
    const volumes = data?.volumes.filter(
      (it) => it.job === name || it.tasks.some((id) => ids.has(id)),
    );
    const environments = whole?.spec.services.map((each) => [each.name, each.environment] as const);
    return {
      kind: "job",
      job,
      findings: this.#findingsAbout("job", name),
      routes: routeRows(ingress.domains?.filter((route) => route.job === name) ?? []),
      volumes: volumes ?? null,
      snapshots: snapshots?.map((each) => ({ ...each, badge: snapshotBadge(each) })) ?? null,
      tasks: rowsOf(
        [...new Map(own.map((task) => [task.id, task])).values()],
        nodes,
        this.#client.dateMs,
      ),
      events: this.#recent((event) => event.job === name),
      environments: environments === undefined ? null : Object.fromEntries(environments),
    };
  }

  async #history({ name, version, reveals }: Extract<Subject, { kind: "history" }>): Promise<View> {
    const job = this.#jobNamed(name);
    const [versions, diff] = await Promise.all([
      this.#read("/v1/jobs/{name}/history", { name }),
      this.#read("/v1/jobs/{name}/diff", {
        name,
        to: version ?? job.version,
        values: reveals || undefined,
      }),
    ]);
    // A node of the previous release sends the values unasked.
    const shown = diff && !reveals ? { ...diff, services: withoutValues(diff.services) } : diff;
    return { kind: "history", job, versions, diff: shown };
  }

  async #deployments({ name, run }: Extract<Subject, { kind: "deployments" }>): Promise<View> {
    const list = await this.#read("/v1/deployments", { job: name ?? undefined }, REFUSALS).catch(
      explainAge,
    );
    const entries = list?.map((each) => ({ ...each, badge: deploymentBadge(each) })) ?? null;
    const built = name === null ? [] : (entries ?? []).filter((each) => each.run !== null);
    const entry = built.find((each) => run === null || each.run === run);
    if (entries !== null && run !== null && entry === undefined)
      throw new OrchError(fault("not-found", "This build is gone", "Only the last ones are kept."));
    const build = entry ? { ...entry, output: await this.#buildOutput(entry) } : null;
    const job = this.#watcher.snapshot.jobs.find((each) => each.name === name);
    return {
      kind: "deployments",
      name,
      job: job ? this.#jobNamed(job.name) : null,
      entries,
      build,
    };
  }

  async #buildOutput({ job, run }: DeploymentEntry): Promise<Build["output"]> {
    try {
      const input = { name: job, run: run ?? undefined };
      const found = await this.#read("/v1/jobs/{name}/git/log", input, REFUSALS);
      if (found === null) return { lack: "The build log cannot be read now." };
      if (found.log !== "") return { log: found.log };
      return { lack: "There is no output. A build's log appears when the build ends." };
    } catch (error) {
      const { code, message } = faultOf(error);
      const right =
        "Your token may not read build logs. That needs the role `deploy` for this job.";
      return { lack: code === "forbidden" ? right : `${message}.` };
    }
  }

  async #task(id: string): Promise<View> {
    const { nodes, tasks } = this.#watcher.snapshot;
    const task =
      [...tasks.values()].flat().find((each) => each.id === id) ??
      (await this.#read("/v1/tasks/{id}", { id }));
    if (task === null) throw this.#missing(`task ${id}`);
    const { job, service, slot } = task;
    const isLost = nodes.some((node) => node.id === task.node && isAway(node));
    const why = await this.#read("/v1/tasks/{id}/why", { id: task.id });
    const isSmall = (tasks.get(job) ?? []).length <= MAX_LISTED_TASKS;
    const all = isSmall ? await this.#read("/v1/tasks", { job, service, all: true }) : null;
    const others = (all ?? tasks.get(job) ?? []).filter(
      (each) => each.slot === slot && each.id !== task.id,
    );
    return {
      kind: "task",
      task: { ...task, badge: taskBadge(task, isLost, this.#client.dateMs) },
      why,
      others: rowsOf(others, nodes, this.#client.dateMs).toSorted((a, b) =>
        b.since.localeCompare(a.since),
      ),
      events: this.#recent((event) => event.task === task.id),
    };
  }

  #node(name: string): View {
    const { nodes, tasks } = this.#watcher.snapshot;
    const node = nodes.find((each) => each.name === name || each.id === name);
    if (node === undefined) throw this.#missing(`node ${name}`);
    const own = [...tasks.values()].flat().filter((task) => task.node === node.id);
    return {
      kind: "node",
      node: shownNode(node),
      findings: this.#findingsAbout("node", node.name),
      tasks: rowsOf(own, nodes, this.#client.dateMs),
      events: this.#recent((event) => event.node === node.id),
    };
  }

  #jobNamed(name: string): Badged<JobView> {
    const job = this.#watcher.snapshot.jobs.find((each) => each.name === name);
    if (job === undefined) throw this.#missing(`job ${name}`);
    const own = this.#watcher.snapshot.conditions.filter((each) => jobOf(each) === name);
    return { ...job, badge: jobBadge(job, own) };
  }

  #missing(what: string): OrchError {
    return new OrchError(
      this.#watcher.link.kind === "live"
        ? fault("not-found", `There is no ${what}`, "It may have been removed.")
        : fault("not-found", `Nothing is known about ${what}`, "No manager answers now."),
    );
  }

  #findingsAbout(kind: "job" | "node", name: string): readonly Finding[] {
    return this.#findings.filter(({ about }) => about?.kind === kind && about.name === name);
  }

  #recent(concerns: (event: EventView) => boolean, count = RECENT_EVENTS): readonly EventRow[] {
    const { events, snapshot } = this.#watcher;
    const names = new Map<string | null, string>(snapshot.nodes.map(({ id, name }) => [id, name]));
    const newest = events.filter(concerns).slice(-count).toReversed();
    return newest.map((event) => ({ ...event, nodeName: names.get(event.node) ?? null }));
  }

  /**
   * Null if the read fails, but throws the faults in `thrown`. Without a manager, the answering
   * node says what it knows.
   */
  async #read<Path extends StalePath>(
    path: Path,
    input: InputOf<`GET ${Path}`>,
    thrown: readonly Fault["code"][] = [],
  ): Promise<AnswerOf<`GET ${Path}`> | null> {
    const { kind } = this.#watcher.link;
    if (kind === "unreachable") return null;
    const consistency = kind === "live" ? undefined : "stale";
    return this.#client.get(path, { ...input, consistency }, READ_MS).catch((error: unknown) => {
      if (thrown.includes(faultOf(error).code)) throw error;
      return null;
    });
  }
}

/** An older manager says only that it cannot read the request. */
function explainAge(error: unknown): never {
  const { code, hint } = faultOf(error);
  if (code !== "too-old") throw error;
  throw new OrchError(fault(code, "This cluster is too old to list deployments", hint), error);
}

/** The API keeps the last usage of a node that is away. */
function shownNode(node: NodeView): Badged<NodeView> {
  return { ...node, usage: usageOf(node), badge: nodeBadge(node) };
}
