import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { loadavg, tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { Prng } from "../../lib/prng.ts";
import { bound, ProcessCluster } from "../fixtures/process-cluster.ts";
import type { Operation } from "../linearizability/history.ts";
import { Clients } from "./clients.ts";
import { CrateWatch } from "./crate-watch.ts";
import { CRATE_JOB, Crates } from "./crates.ts";
import { Diary, DIARY_JOB, startDiary } from "./diary.ts";
import { Dates } from "./dates.ts";
import { Ground } from "./ground.ts";
import { members, readAll, ready, same, serves } from "./healed.ts";
import { JobChanges } from "./job-changes.ts";
import { FIXED_JOBS, settledJobs, startJobs } from "./jobs.ts";
import { Namespaces } from "./namespaces.ts";
import { Nemesis } from "./nemesis.ts";
import { orphans } from "./orphans.ts";
import { longGaps, report, seconds } from "./report.ts";
import { runShop } from "./shop/run.ts";
import { keepSole, SOLE_JOB, soleVerdict, startSole } from "./sole-job.ts";
import { type Final, violationOf } from "./verdict.ts";
import { ChaosWatch } from "./watch.ts";

/**
 * Runs real nodes on this machine under random faults and under load. The seed determines all
 * faults.
 *
 *     npm run chaos -- [--nodes 5] [--minutes 10] [--seed S] [--clients 12] [--folder DIR]
 *         [--netns] [--engines]
 *     npm run chaos -- --shop [--minutes 10] [--seed S]     (root; see shop/run.ts)
 *
 * Nodes are killed, paused and restarted, change their addresses, join, leave, or fail forever.
 * Their clocks jump. Leadership is transferred. Clients read and write registers and change jobs.
 * One job has tasks that must never run twice. With `--netns` (root, Linux) each node has its own
 * network namespace, so that the network can be cut and addresses can change under a running node.
 *
 * With `--engines` (root, Linux, installs Docker if necessary) each node has its own Docker engine,
 * and there are two more jobs, one of them with a volume. Engines are killed, hang and restart, and
 * lose containers and images. Meanwhile no slot may be down for long while a healthy node could run
 * it, and the cluster may not show a task as running long after its container has ended.
 *
 * At the end all faults are undone. Then every acknowledged write must exist, the history of all
 * clients must be linearizable, all replicas must have the same state, every wanted task must run
 * exactly once in its last version, and nothing else may run. Data in a volume must be complete, on
 * one machine, and never written by two tasks at once. Otherwise it exits with 1 and writes the
 * history to a file.
 */
const OPTIONS = {
  nodes: { type: "string", default: "5" },
  minutes: { type: "string", default: "10" },
  seed: { type: "string", default: String(Date.now() % 1_000_000) },
  clients: { type: "string", default: "12" },
  folder: { type: "string" },
  netns: { type: "boolean", default: false },
  engines: { type: "boolean", default: false },
  shop: { type: "boolean", default: false },
} as const;

/** Additional time for the start, the healing, the tasks and the check of the history. */
const SLACK_MS = 900_000;

const { values } = parseArgs({ options: OPTIONS });
const seed = number(values.seed, "--seed");
const minutes = number(values.minutes, "--minutes");
const count = number(values.nodes, "--nodes");
const clientCount = number(values.clients, "--clients");
if (!existsSync("/usr/bin/setpriv")) refuse("chaos needs Linux with /usr/bin/setpriv");
if ((values.engines || values.shop) && process.getuid?.() !== 0)
  refuse("--engines and --shop need root");
bound(minutes * 60_000 + SLACK_MS);

let startedMs = performance.now();
const kept = join(values.folder ?? tmpdir(), `orch-chaos-${seed}-${process.pid}`);
process.exit(await (values.shop ? runShop(seed, minutes, say) : run()));

interface Parts {
  readonly cluster: ProcessCluster;
  readonly ground: Ground;
  readonly watch: ChaosWatch;
  /** Null if there are no Docker engines. */
  readonly containers: { readonly watch: CrateWatch; readonly diary: Diary } | null;
  readonly clients: Clients;
  readonly changes: JobChanges;
}

async function run(): Promise<number> {
  say(`seed ${seed}: ${count} nodes, ${minutes} minutes, ${clientCount} clients, load ${load()}`);
  const namespaces = values.netns ? new Namespaces(count) : null;
  const crates = values.engines ? await Crates.open(count) : null;
  const dates = new Dates();
  const cluster = await ProcessCluster.start({
    nodes: count,
    flags: [],
    parent: values.folder ?? null,
    places: namespaces?.places ?? null,
    docker: crates?.engines.map(({ host }) => host) ?? null,
    environment: dates.environment,
  });
  const lifeSeconds = Math.ceil(minutes * 60) + SLACK_MS / 1_000;
  await startJobs(cluster, lifeSeconds);
  await startSole(cluster, lifeSeconds);
  await crates?.start(cluster, lifeSeconds);
  if (crates !== null) await startDiary(cluster, lifeSeconds);
  const fixed = [...FIXED_JOBS, SOLE_JOB, ...(crates === null ? [] : [CRATE_JOB, DIARY_JOB])];
  await settledJobs(cluster, fixed);
  const prng = new Prng(seed);
  const ground = new Ground({ cluster, namespaces, crates, dates }, prng.fork(), say);
  const clients = new Clients(cluster.nodes, prng.fork());
  const changes = new JobChanges(cluster.nodes, prng.fork(), lifeSeconds);
  const diary = crates === null ? null : new Diary(crates.engines);
  const containers = diary === null ? null : { diary, watch: new CrateWatch(ground, diary) };
  const watch = new ChaosWatch(cluster.nodes);
  const parts = { cluster, ground, watch, containers, clients, changes };
  startedMs = performance.now();
  watch.start();
  containers?.watch.start();
  clients.start(clientCount);
  changes.start();
  await new Nemesis(ground).run(seed, startedMs + minutes * 60_000);
  say("all faults are undone");
  const problems: string[] = [];
  const final = await heal(parts, problems, () => [...fixed, ...changes.wanted]);
  for (const { name, death } of cluster.all) {
    if (death !== null) problems.push(`${name}: ${death}`);
  }
  problems.push(...[ground, clients, changes, watch].flatMap((part) => part.problems));
  problems.push(...(containers?.watch.problems ?? []));
  judge(parts, final, problems);
  if (problems.length === 0) {
    say(`seed ${seed}: no violation; load ${load()}`);
    return 0;
  }
  keep(parts, problems, clients.recorder.history);
  return 1;
}

/**
 * Runs all checks of a healed cluster, and records those that fail. Returns the content of the
 * registers.
 */
async function heal(
  { cluster, ground, clients, changes, watch, containers }: Parts,
  problems: string[],
  wanted: () => typeof FIXED_JOBS,
): Promise<Final> {
  let final: Final = new Map();
  const healedMs = performance.now();
  const step = async (done: string, work: () => Promise<unknown>): Promise<void> => {
    try {
      await work();
      if (done !== "") say(`${done} (${seconds(performance.now() - healedMs)} after that)`);
    } catch (error) {
      problems.push(error instanceof Error ? error.message : "?");
    }
  };
  await step("all nodes are ready", () => ready(cluster));
  await step("the member list is correct", () => members(cluster));
  await step("writes are acknowledged", () => serves(clients));
  await Promise.all([clients.end(), changes.end()]);
  await step("all registers are read", async () => {
    final = await readAll(cluster, clients);
  });
  await step("every slot runs once, in the last version of its job", () =>
    settledJobs(cluster, wanted()),
  );
  await step("nothing else runs", async () => {
    const found = [...(await orphans(cluster)), ...((await ground.crates?.orphans(cluster)) ?? [])];
    if (found.length > 0) throw new Error(`these belong to no task:\n${found.join("\n")}`);
  });
  await step("", () => same(cluster, say));
  await Promise.all([watch.end(), containers?.watch.end()]);
  return final;
}

/**
 * Prints the report. Then checks the history of the clients, and that no slot of the `at-most-one`
 * job ran twice at once.
 */
function judge(
  { cluster, ground, clients, changes, watch, containers }: Parts,
  final: Final,
  problems: string[],
): void {
  report(say, ground.done, clients, changes, watch);
  longGaps(say, ground.done, clients, watch, startedMs);
  const startMs = performance.now();
  const { history } = clients.recorder;
  const violation = violationOf(history, final);
  if (violation !== null) problems.push(violation);
  say(`${history.length} operations judged in ${seconds(performance.now() - startMs)}`);
  const { runs, stopped, violations } = soleVerdict(cluster);
  problems.push(...violations);
  say(
    `at most one: ${runs} runs, ${stopped} of them stopped and the others killed, ${violations.length} violations`,
  );
  if (containers === null) return;
  const data = containers.diary.verdict();
  problems.push(...data.violations);
  say(`containers: ${containers.watch.summary}`);
  say(`data in a volume: ${data.runs} runs wrote to it, ${data.violations.length} violations`);
}

function keep(
  { cluster, watch, containers }: Parts,
  problems: readonly string[],
  history: readonly Operation[],
): void {
  for (const problem of problems) say(`VIOLATION: ${problem}`);
  writeFileSync(`${kept}.json`, JSON.stringify(history));
  const logs = cluster.all.map(({ name, logPath }) => `${name}\n${readFileSync(logPath, "utf8")}`);
  const seen = watch.timeline(startedMs, Number.POSITIVE_INFINITY);
  writeFileSync(`${kept}.txt`, [...problems, ...logs, ...seen].join("\n"));
  keepSole(cluster, `${kept}.log`);
  containers?.diary.keep(`${kept}.diary.log`);
  say(`seed ${seed}: the history is in ${kept}.json, logs and states in ${kept}.txt`);
}

function number(word: string, flag: string): number {
  const value = Number(word);
  return Number.isFinite(value) && value > 0
    ? value
    : refuse(`${flag}: "${word}" is not a number above 0`);
}

function refuse(reason: string): never {
  process.stderr.write(`${reason}\n`);
  process.exit(2);
}

function load(): string {
  return (loadavg()[0] ?? 0).toFixed(1);
}

function say(text: string): void {
  const at = ((performance.now() - startedMs) / 1_000).toFixed(2).padStart(7);
  process.stdout.write(`${at}  ${text}\n`);
}
