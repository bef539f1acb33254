import { readFileSync } from "node:fs";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { mapParallel } from "../../io/parallel.ts";
import { present } from "../../lib/assert.ts";
import { messageOf } from "../../lib/errors.ts";
import { ownAddresses } from "../../test/fixtures/loopback.ts";
import { NodeProcess, until } from "../../test/fixtures/node-process.ts";

const ASK_MS = 20_000;
const SETTLE_MS = 240_000;
const NOTE_MS = 10_000;
const LOOK_MS = 1_000;
const PARALLEL_ASKS = 4;
const READY_MS = 60_000;
const READY_LOOK_MS = 250;
/** The kernel's unit of CPU time in /proc. */
const TICKS_PER_SECOND = 100;

/** The tasks that the cluster should run. */
export interface Wanted {
  readonly tasks: number;
  readonly image: string;
}

export interface Settled {
  /** When the cluster was first seen in order, as a time of `performance.now()`. */
  readonly atMs: number;
  readonly views: ReadonlyMap<NodeProcess, LocalView>;
}

/** Real nodes with the memory driver on loopback, and the check that they run what they should. */
export class Fleet {
  readonly nodes: readonly NodeProcess[];
  /** When each node was healthy, as times of `Date.now()`. */
  readonly #healthy: { readonly node: NodeProcess; readonly fromMs: number; toMs: number }[] = [];

  constructor(count: number, folder: string, launcher: string) {
    this.nodes = Array.from({ length: count }, (_, i) => {
      const { host: publish, listen, api } = ownAddresses();
      const place = { publish, listen, api, namespace: null, docker: null };
      const flags = ["--driver", "memory"];
      return new NodeProcess({ name: `n${i + 1}`, folder, flags, launcher, ...place });
    });
  }

  get up(): readonly NodeProcess[] {
    return this.nodes.filter(({ state }) => state === "up");
  }

  /**
   * Runs `orch node <words>` on these nodes, `batch` at a time. A node that joins counts as healthy
   * at once. One that starts again counts from the time when it has found the manager.
   */
  async start(nodes: readonly NodeProcess[], batch: number, ...words: string[]): Promise<void> {
    const startOne = async (node: NodeProcess): Promise<void> => {
      const startMs = Date.now();
      node.start(...words);
      const isReady = async (): Promise<true | null> => {
        expectAlive(node);
        return (await node.raft(ASK_MS))?.ready === true ? true : null;
      };
      await until(() => `${node.name} is not ready`, isReady, READY_MS, READY_LOOK_MS);
      const fromMs = words[0] === "start" ? Date.now() : startMs;
      this.#healthy.push({ node, fromMs, toMs: Infinity });
    };
    await mapParallel(nodes, batch, startOne);
  }

  /** SIGKILL resets their connections. SIGSTOP leaves them silent, like a power cut. */
  async fail(nodes: readonly NodeProcess[], signal: "SIGKILL" | "SIGSTOP"): Promise<void> {
    for (const span of this.#healthy)
      if (nodes.includes(span.node)) span.toMs = Math.min(span.toMs, Date.now());
    for (const node of nodes) node.signal(signal);
    if (signal === "SIGKILL") await Promise.all(nodes.map((node) => node.gone(ASK_MS)));
  }

  wasHealthy(id: string | null, atMs: number): boolean {
    return this.#healthy.some(
      ({ node, fromMs, toMs }) => node.id === id && fromMs <= atMs && atMs < toMs,
    );
  }

  /** Waits until exactly the running nodes are ready and each task runs once. Throws otherwise. */
  settle(wanted: Wanted): Promise<Settled> {
    let problem = "";
    let notedMs = performance.now();
    const look = async (): Promise<Settled | null> => {
      for (const node of this.nodes) expectAlive(node);
      try {
        return await this.#check(wanted);
      } catch (error) {
        problem = messageOf(error);
        if (performance.now() > notedMs + NOTE_MS) {
          notedMs = performance.now();
          process.stderr.write(`  waiting: ${problem.slice(0, 100)}\n`);
        }
        return null;
      }
    };
    return until(() => `The cluster does not settle: ${problem}`, look, SETTLE_MS, LOOK_MS);
  }

  /**
   * Asks the cheap questions first. A standby answers the others from its own copy, because on
   * shared cores a list of all tasks would hold up the manager's heartbeats.
   */
  async #check(wanted: Wanted): Promise<Settled> {
    const { up } = this;
    const first = present(up[0], "a node runs");
    const members = await first.get<readonly NodeView[]>("/v1/nodes", ASK_MS);
    const standby = members.find(({ role, status }) => role === "standby" && status !== "down");
    const asked = up.find(({ name }) => name === standby?.name);
    if (asked === undefined) throw new Error("no standby runs");
    const ready = new Set(members.flatMap(({ name, status }) => (status === "down" ? [] : name)));
    expect("nodes that are not down", ready.size, up.length);
    expect(
      "running nodes that are ready",
      up.filter(({ name }) => ready.has(name)).length,
      up.length,
    );
    const jobs = await asked.get<readonly JobView[]>("/v1/jobs?consistency=stale", ASK_MS);
    const services = jobs.flatMap((job) => job.services);
    const running = services.reduce((sum, each) => sum + each.running - each.outdated, 0);
    expect("running tasks", running, wanted.tasks);
    expect("rollouts", services.filter(({ rollout }) => rollout?.state === "running").length, 0);
    const atMs = performance.now();
    const views = new Map<NodeProcess, LocalView>();
    await mapParallel(up, PARALLEL_ASKS, async (node) =>
      views.set(node, await node.get<LocalView>("/readyz", ASK_MS)),
    );
    const tasks = await asked.get<readonly TaskView[]>("/v1/tasks?consistency=stale", ASK_MS);
    checkTasks(tasks, views, wanted);
    return { atMs, views };
  }
}

/** Each slot has one task, and each node has a container for each of its tasks. */
function checkTasks(all: readonly TaskView[], views: Settled["views"], wanted: Wanted): void {
  const tasks = all.filter(({ state, pause }) => state === "running" && pause === null);
  expect("running tasks", tasks.length, wanted.tasks);
  expect("slots with a task", new Set(tasks.map(({ slot }) => slot)).size, wanted.tasks);
  expect("tasks of another image", tasks.filter(({ image }) => image !== wanted.image).length, 0);
  const byNode = Map.groupBy(tasks, ({ node }) => node);
  let total = 0;
  for (const { id, name, containers = 0 } of views.values()) {
    expect(`containers on ${name}`, containers, byNode.get(id)?.length ?? 0);
    total += containers;
  }
  expect("containers", total, wanted.tasks);
}

function expectAlive(node: NodeProcess): void {
  if (node.death !== null) throw new Error(`${node.name}: ${node.death}\n${node.logEnd()}`);
}

function expect(what: string, found: number, wanted: number): void {
  if (found !== wanted) throw new Error(`${found} ${what} instead of ${wanted}`);
}

export function cpuMs(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, "latin1").split(") ")[1]?.split(" ") ?? [];
  // The user and system time are fields 14 and 15 of the line. `fields` begins at field 3.
  const ticks = Number(fields[11]) + Number(fields[12]);
  return (ticks * 1000) / TICKS_PER_SECOND;
}

/** The resident memory, including all of the program's file, as on a machine with one node. */
export function rssMib(pid: number): number {
  const line = /VmRSS:\s*(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, "latin1"));
  return Number(line?.[1] ?? 0) / 1024;
}
