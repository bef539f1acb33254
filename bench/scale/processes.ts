import { cpSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { availableParallelism, loadavg } from "node:os";
import { basename, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { LocalView } from "../../contract/local.ts";
import { present } from "../../lib/assert.ts";
import type { NodeProcess } from "../../test/fixtures/node-process.ts";
import { quantile } from "../consensus/numbers.ts";
import { onDisk } from "../consensus/processes.ts";
import { install } from "../installation.ts";
import { Events } from "../node-loss/events.ts";
import { cpuMs, Fleet, rssMib, type Settled, type Wanted } from "./fleet.ts";
import { row, say } from "./report.ts";

const READY_MS = 60_000;
const QUIET_MS = 15_000;
/** The events of a step have arrived when none has come for this long. */
const HEAR_MS = 500;
const JOBS = 10;
const SERVICES_PER_JOB = 10;
/** An update replaces the tasks of each service in this many turns. */
const UPDATE_TURNS = 4;

/** Takes clusters of real nodes through a bad day. Throws if one does not recover from a step. */
export async function measureProcesses(
  sizes: readonly number[],
  { orch, logs }: { readonly orch?: string; readonly logs?: string },
): Promise<void> {
  const root = mkdtempSync(join(onDisk(), "orch-scale-"));
  let nodes: readonly NodeProcess[] = [];
  const end = (): void => {
    for (const node of nodes) node.destroy();
    if (logs === undefined) return;
    for (const { logPath } of nodes) copyLog(logPath, join(logs, String(nodes.length)));
  };
  process.on("exit", () => {
    end();
    rmSync(root, { recursive: true, force: true, maxRetries: 5, retryDelay: 50 });
  });
  const launcher = orch ?? (await install());
  for (const size of sizes) {
    end();
    const fleet = new Fleet(size, mkdtempSync(join(root, "nodes-")), launcher);
    ({ nodes } = fleet);
    await measure(fleet);
  }
}

function copyLog(path: string, folder: string): void {
  if (existsSync(path)) cpSync(path, join(folder, basename(path)));
}

async function measure(fleet: Fleet): Promise<void> {
  const { nodes } = fleet;
  const founder = present(nodes[0], "a cluster has a node");
  founder.start("init");
  await founder.ready(READY_MS);
  const { token } = await founder.get<{ token: string }>("/v1/nodes/token");
  const tasks = JOBS * SERVICES_PER_JOB * nodes.length;
  const load = loadavg()[0]?.toFixed(1);
  say(`\n${nodes.length} processes, ${tasks} tasks, ${availableParallelism()} cores, load ${load}`);
  row(
    "step",
    "s",
    "false alarms",
    "elections",
    "all nodes, % of a core",
    "manager: %, MiB",
    "plain node: %, MiB",
  );
  const steps = new Steps(fleet);
  await steps.run("join all at once", { tasks: 0, image: "" }, () =>
    fleet.join([founder.listen, "--token", token]),
  );
  if (fleet.joinsRepeated > 0) say(`${fleet.joinsRepeated} joins gave up, and were repeated`);
  const [first, second] = [
    { tasks, image: "app:1" },
    { tasks, image: "app:2" },
  ];
  await steps.run("deploy", first, () => deploy(founder, first));
  await steps.run("update every service", second, () => deploy(founder, second));
  await steps.run("do nothing", second, () => delay(QUIET_MS));
  await steps.run("kill the manager", second, () => steps.kill(steps.withRole("leader")));
  const fifth = steps.withRole("none").slice(-Math.floor(nodes.length / 5));
  await steps.run("kill a fifth", second, () => steps.kill(fifth));
  await steps.run("kill all, and start all", second, async () => {
    await fleet.kill(fleet.up);
    for (const node of nodes) node.start("start");
  });
  steps.end();
}

async function deploy(node: NodeProcess, { tasks, image }: Wanted): Promise<void> {
  const replicas = tasks / JOBS / SERVICES_PER_JOB;
  const update = { parallelism: Math.ceil(replicas / UPDATE_TURNS) };
  const service = { image, deploy: { replicas, update_config: update } };
  const names = Array.from({ length: SERVICES_PER_JOB }, (_, i) => `service-${i}`);
  const services = Object.fromEntries(names.map((name) => [name, service]));
  for (let i = 0; i < JOBS; i++) {
    // A manager that is starved may not answer in time. The same job does no harm twice.
    const put = (): Promise<void> => node.put(`job-${i}`, { services });
    await put().catch(put).catch(put);
  }
}

/** Measures one step after the other, and prints a row for each. */
class Steps {
  readonly #fleet: Fleet;
  #views: Settled["views"] = new Map();
  /** The events, from a standby. They would cost the manager processor time. */
  #events: Events | null = null;
  /** The ids of the nodes that were killed in this step. */
  readonly #killed: Set<string> = new Set();
  #counted = 0;
  #term = 1;

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  withRole(role: LocalView["role"]): NodeProcess[] {
    return this.#fleet.up.filter((node) => this.#views.get(node)?.role === role);
  }

  kill(nodes: readonly NodeProcess[]): Promise<void> {
    for (const node of nodes) this.#killed.add(this.#views.get(node)?.id ?? "");
    return this.#fleet.kill(nodes);
  }

  async run(name: string, wanted: Wanted, act: () => Promise<void> | void): Promise<void> {
    const before = new Map(this.#fleet.up.map(({ pid }) => [pid, cpuMs(pid)]));
    const beganMs = performance.now();
    this.#killed.clear();
    await act();
    const { atMs, views } = await this.#fleet.settle(wanted);
    this.#views = views;
    const elapsedMs = performance.now() - beganMs;
    const percent = ({ pid }: NodeProcess): number =>
      (100 * (cpuMs(pid) - (before.get(pid) ?? 0))) / elapsedMs;
    const median = (nodes: readonly NodeProcess[]): string => {
      const mib = quantile(
        nodes.map(({ pid }) => rssMib(pid)),
        0.5,
      );
      return `${quantile(nodes.map(percent), 0.5).toFixed(1)}, ${mib.toFixed(0)}`;
    };
    const total = this.#fleet.up.reduce((sum, node) => sum + percent(node), 0);
    const uses = [total.toFixed(0), median(this.withRole("leader")), median(this.withRole("none"))];
    const term = Math.max(...[...views.values()].map((view) => view.term));
    const seconds = ((atMs - beganMs) / 1000).toFixed(1);
    row(name, seconds, await this.#falseAlarms(), term - this.#term, ...uses);
    this.#term = term;
  }

  /** How often a running node was declared down since the last call. */
  async #falseAlarms(): Promise<number> {
    const witness = [...this.withRole("learner"), ...this.withRole("follower"), ...this.#fleet.up];
    this.#events ??= new Events(witness.slice(0, 1));
    const { heard } = this.#events;
    let known;
    do {
      known = heard.length;
      await delay(HEAR_MS);
    } while (heard.length > known);
    const news = heard.slice(this.#counted).map(({ event }) => event);
    this.#counted = heard.length;
    const downs = news.filter(({ type, to }) => type === "node" && to === "down");
    return downs.filter(({ node }) => !this.#killed.has(node ?? "")).length;
  }

  end(): void {
    this.#events?.end();
  }
}
