import { cpSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { availableParallelism, loadavg } from "node:os";
import { basename, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { EventView } from "../../contract/cluster.ts";
import type { LocalView } from "../../contract/local.ts";
import { present } from "../../lib/assert.ts";
import type { NodeProcess } from "../../test/fixtures/node-process.ts";
import { quantile } from "../consensus/numbers.ts";
import { onDisk } from "../consensus/processes.ts";
import { install } from "../installation.ts";
import { Events } from "../node-loss/events.ts";
import { cpuMs, Fleet, rssMib, type Settled, type Wanted } from "./fleet.ts";
import { row, say } from "./report.ts";

/** Longer than the 8 s after which a silent node is down, so that late false alarms show. */
const QUIET_MS = 15_000;
/** The events of a step have arrived when none has come for this long. */
const HEAR_MS = 500;
const JOBS = 10;
const SERVICES_PER_JOB = 10;
export const SERVICES: number = JOBS * SERVICES_PER_JOB;
/** So many nodes fail at once, but at most a fifth of all. */
const LOST = 10;

interface Options {
  readonly tasks: number;
  /** How many nodes start at once. */
  readonly batch: number;
  readonly orch?: string;
  readonly logs?: string;
}

/**
 * Takes clusters of real nodes through a bad day, and returns the number of false alarms. Throws if
 * a cluster does not recover from a step.
 */
export async function measureProcesses(
  sizes: readonly number[],
  options: Options,
): Promise<number> {
  const { orch, logs } = options;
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
  let alarms = 0;
  for (const size of sizes) {
    end();
    const fleet = new Fleet(size, mkdtempSync(join(root, "nodes-")), launcher);
    ({ nodes } = fleet);
    alarms += await measure(fleet, options);
  }
  return alarms;
}

function copyLog(path: string, folder: string): void {
  if (existsSync(path)) cpSync(path, join(folder, basename(path)));
}

async function measure(fleet: Fleet, { tasks, batch }: Options): Promise<number> {
  const { nodes } = fleet;
  const founder = present(nodes[0], "a cluster has a node");
  await fleet.start([founder], 1, "init");
  const { token } = await founder.get<{ token: string }>("/v1/nodes/token");
  const load = loadavg()[0]?.toFixed(1);
  say(`\n${nodes.length} processes, ${tasks} tasks, ${availableParallelism()} cores, load ${load}`);
  const uses = ["manager", "voter", "plain node"].map((role) => `${role}: CPU s, MiB`);
  row("step", "s", "false alarms", "elections", "all: CPU s, % of a core", ...uses);
  const steps = new Steps(fleet, (await founder.get<LocalView>("/readyz")).term);
  await steps.run(`join, ${batch} at a time`, { tasks: 0, image: "" }, () =>
    fleet.start(nodes.slice(1), batch, "join", founder.listen, "--token", token),
  );
  const [first, second] = [
    { tasks, image: "app:1" },
    { tasks, image: "app:2" },
  ];
  await steps.run("deploy", first, () => deploy(founder, first));
  await steps.run("update every service", second, () => deploy(founder, second));
  await steps.run("do nothing", second, () => delay(QUIET_MS));
  const lost = Math.min(LOST, Math.floor(nodes.length / 5));
  const lose = async (how: string, signal: "SIGKILL" | "SIGSTOP"): Promise<void> => {
    await steps.run(`${how} the manager`, second, () =>
      fleet.fail(steps.withRole("leader"), signal),
    );
    await steps.run(`${how} ${lost} nodes`, second, () => fleet.fail(steps.victims(lost), signal));
    await steps.run("do nothing", second, () => delay(QUIET_MS));
  };
  await lose("kill", "SIGKILL");
  const dead = nodes.filter(({ state }) => state === "down");
  await steps.run("start them again", second, () => fleet.start(dead, batch, "start"));
  await lose("freeze", "SIGSTOP");
  await steps.run(`kill all, and start ${batch} at a time`, second, async () => {
    const holders = [...steps.holders];
    await fleet.fail(nodes, "SIGKILL");
    await fleet.start(holders, holders.length, "start");
    const others = nodes.filter((node) => !holders.includes(node));
    await fleet.start(others, batch, "start");
  });
  await steps.run("do nothing", second, () => delay(QUIET_MS));
  return steps.end();
}

async function deploy(node: NodeProcess, { tasks, image }: Wanted): Promise<void> {
  const service = { image, deploy: { replicas: tasks / SERVICES } };
  const names = Array.from({ length: SERVICES_PER_JOB }, (_, i) => `service-${i}`);
  const services = Object.fromEntries(names.map((name) => [name, service]));
  for (let i = 0; i < JOBS; i++) await node.put(`job-${i}`, { services });
}

/** Measures one step after the other, and prints a row for each. */
class Steps {
  readonly #fleet: Fleet;
  #views: Settled["views"] = new Map();
  /** The events, from the standbys. They would cost the manager processor time. */
  #events: Events | null = null;
  #witnesses: readonly NodeProcess[] = [];
  #counted = 0;
  #alarms = 0;
  #term: number;
  /** The nodes that have held the log, so that every voter is among them. */
  readonly holders: Set<NodeProcess> = new Set();

  constructor(fleet: Fleet, term: number) {
    this.#fleet = fleet;
    this.#term = term;
  }

  withRole(role: LocalView["role"]): NodeProcess[] {
    return this.#fleet.up.filter((node) => this.#views.get(node)?.role === role);
  }

  /** One voter, and those other nodes that run the most tasks. */
  victims(count: number): NodeProcess[] {
    const tasksOn = (node: NodeProcess): number => this.#views.get(node)?.containers ?? 0;
    const voters = this.withRole("follower").filter((node) => !this.#witnesses.includes(node));
    const plain = this.withRole("none").toSorted((a, b) => tasksOn(b) - tasksOn(a));
    return [...voters.slice(0, 1), ...plain].slice(0, count);
  }

  async run(name: string, wanted: Wanted, act: () => Promise<void>): Promise<void> {
    const before = new Map(this.#fleet.up.map(({ pid }) => [pid, cpuMs(pid)]));
    const beganMs = performance.now();
    await act();
    const { atMs, views } = await this.#fleet.settle(wanted);
    this.#views = views;
    for (const [node, { role }] of views) if (role !== "none") this.holders.add(node);
    const elapsedS = (performance.now() - beganMs) / 1000;
    const cpuS = ({ pid }: NodeProcess): number => (cpuMs(pid) - (before.get(pid) ?? 0)) / 1000;
    const median = (role: LocalView["role"]): string => {
      const nodes = this.withRole(role);
      const mib = nodes.map(({ pid }) => rssMib(pid));
      return `${quantile(nodes.map(cpuS), 0.5).toFixed(2)}, ${quantile(mib, 0.5).toFixed(0)}`;
    };
    const totalS = this.#fleet.up.reduce((sum, node) => sum + cpuS(node), 0);
    const all = `${totalS.toFixed(1)}, ${((100 * totalS) / elapsedS).toFixed(0)}`;
    const uses = [all, median("leader"), median("follower"), median("none")];
    const term = Math.max(...[...views.values()].map((view) => view.term));
    const alarms = await this.#falseAlarms();
    row(name, ((atMs - beganMs) / 1000).toFixed(1), alarms.length, term - this.#term, ...uses);
    for (const { time, message } of alarms) process.stderr.write(`  ${time} ${message}\n`);
    this.#alarms += alarms.length;
    this.#term = term;
  }

  /** The events since the last call that declare a healthy node down or degraded. */
  async #falseAlarms(): Promise<readonly EventView[]> {
    if (this.#events === null) this.#witnesses = this.withRole("learner");
    this.#events ??= new Events(this.#witnesses);
    const { heard } = this.#events;
    let known;
    do {
      known = heard.length;
      await delay(HEAR_MS);
    } while (heard.length > known);
    const news = heard.slice(this.#counted).map(({ event }) => event);
    this.#counted = heard.length;
    // Without this check, a broken stream of events would look like a day without false alarms.
    const isAbout = (id: string): boolean =>
      heard.some(({ event }) => event.node === id && event.to === "down");
    const missed = this.#fleet.nodes.find(({ state, id }) => state !== "up" && !isAbout(id));
    if (missed !== undefined) throw new Error(`No event says that ${missed.name} is down`);
    return news.filter(
      ({ type, to, message, node, time }) =>
        type === "node" &&
        (to === "down" || /is (still )?degraded/.test(message)) &&
        this.#fleet.wasHealthy(node, Date.parse(time)),
    );
  }

  /** Returns the number of all false alarms. */
  end(): number {
    this.#events?.end();
    return this.#alarms;
  }
}
