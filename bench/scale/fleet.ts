import { readFileSync } from "node:fs";
import type { JobView } from "../../contract/jobs.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { messageOf } from "../../lib/errors.ts";
import { ownAddresses } from "../../test/fixtures/loopback.ts";
import { NodeProcess, until } from "../../test/fixtures/node-process.ts";

const ASK_MS = 20_000;
const SETTLE_MS = 240_000;
const NOTE_MS = 10_000;
const LOOK_MS = 1_000;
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
  /** The node to ask. The manager answers without forwarding, so no answer is too long. */
  #asked: NodeProcess | undefined;
  #joinWords: readonly string[] = [];
  joinsRepeated = 0;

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

  async kill(nodes: readonly NodeProcess[]): Promise<void> {
    for (const node of nodes) node.signal("SIGKILL");
    await Promise.all(nodes.map((node) => node.gone(ASK_MS)));
  }

  /** Waits until exactly the running nodes are ready and each task runs once. Throws otherwise. */
  settle(wanted: Wanted): Promise<Settled> {
    let problem = "";
    let notedMs = performance.now();
    const look = async (): Promise<Settled | null> => {
      for (const node of this.nodes) if (node.death !== null) this.#onDeath(node);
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

  /** Starts all other nodes at once, to join through the first. */
  join(words: readonly string[]): void {
    this.#joinWords = words;
    for (const node of this.nodes.slice(1)) node.start("join", ...words);
  }

  /** Repeats a join that has given up, as an operator would. Throws for any other end of a node. */
  #onDeath(node: NodeProcess): void {
    const log = node.logEnd();
    if (!log.split("\n").at(-2)?.startsWith("Error: Cannot reach a node"))
      throw new Error(`${node.name}: ${node.death}\n${log}`);
    node.death = null;
    this.joinsRepeated += 1;
    node.start("join", ...this.#joinWords);
  }

  /** Asks the cheap questions first, so that waiting takes little of the manager's processor. */
  async #check(wanted: Wanted): Promise<Settled> {
    const { up } = this;
    const asked = this.#asked?.state === "up" ? this.#asked : up[0];
    if (asked === undefined) throw new Error("no node runs");
    const members = await asked.get<readonly NodeView[]>("/v1/nodes", ASK_MS);
    const manager = members.find((member) => member.manager);
    this.#asked = up.find(({ name }) => name === manager?.name);
    const ready = new Set(members.flatMap(({ name, status }) => (status === "down" ? [] : name)));
    expect("nodes that are not down", ready.size, up.length);
    expect(
      "running nodes that are ready",
      up.filter(({ name }) => ready.has(name)).length,
      up.length,
    );
    const jobs = await asked.get<readonly JobView[]>("/v1/jobs", ASK_MS);
    const services = jobs.flatMap((job) => job.services);
    const running = services.reduce((sum, each) => sum + each.running - each.outdated, 0);
    expect("running tasks", running, wanted.tasks);
    expect("rollouts", services.filter(({ rollout }) => rollout?.state === "running").length, 0);
    const atMs = performance.now();
    const views = new Map<NodeProcess, LocalView>();
    await Promise.all(
      up.map(async (node) => views.set(node, await node.get<LocalView>("/readyz", ASK_MS))),
    );
    checkTasks(await asked.get<readonly TaskView[]>("/v1/tasks", ASK_MS), views, wanted);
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
