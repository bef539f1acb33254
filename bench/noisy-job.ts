import { present } from "../lib/assert.ts";
import type { CommandOf } from "../state/command.ts";
import type { StateEvent } from "../state/outcome.ts";
import type { ServiceSpec } from "../state/spec.ts";
import { jobPut, serviceSpec } from "../test/fixtures/cluster.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { row, say } from "./scale/report.ts";
import { form } from "./scale/scenes.ts";
import { ScaleWorld } from "./scale/world.ts";

/**
 * Measures what one noisy job takes from the other jobs of a cluster:
 *
 *     node bench/noisy-job.ts
 *
 * Runs whole nodes in virtual time. Beside the noisy job, a quiet job runs all the time and another
 * one is submitted later.
 */

const LIMIT_MS = 1_800_000;
const NODES = 5;
const STARTED_MS = 60_000;
/** How long the noisy job runs before anything is measured. */
const RAGE_MS = 10_000;
const MEASURE_MS = 10_000;
const SUBMIT_EVERY_MS = 100;
const QUIET_REPLICAS = 5;

/** A noisy job. */
interface Noise {
  readonly name: string;
  readonly service: Partial<ServiceSpec>;
  /** Whether the job is resubmitted with a different environment every SUBMIT_EVERY_MS. */
  readonly isSubmittedAgain: boolean;
}

const CRASH = { image: "sim", command: ["exit", "1"], replicas: 200 };
const IMPATIENT = { condition: "any", delayMs: 0, maxAttempts: null, windowMs: 1 } as const;
const NOISES: readonly Noise[] = [
  { name: "none", service: { replicas: 0 }, isSubmittedAgain: false },
  { name: "200 replicas end at once", service: CRASH, isSubmittedAgain: false },
  {
    name: "… after 2 ms, with `delay: 0` and `window: 1ms`",
    service: { ...CRASH, command: ["exit", "1", "after", "2"], restart: IMPATIENT },
    isSubmittedAgain: false,
  },
  {
    name: "200 replicas without an image",
    service: { ...CRASH, image: "missing" },
    isSubmittedAgain: false,
  },
  {
    name: "… submitted every 100 ms",
    service: { ...CRASH, image: "missing" },
    isSubmittedAgain: true,
  },
  {
    name: "… with 2,000 replicas",
    service: { ...CRASH, image: "missing", replicas: 2_000 },
    isSubmittedAgain: true,
  },
];

bound(LIMIT_MS);
say(`${NODES} nodes in virtual time, 1-2 ms each way, 2-5 ms a sync`);
row(
  "noisy job",
  "log entries, 1/s",
  "log, KB/s",
  "events, 1/s",
  "a new quiet job runs after, ms",
  "a crash is seen after, ms",
  "a quiet job's events kept",
  "real time, s",
);
for (const noise of NOISES) await measure(noise);
process.exit(0);

async function measure(noise: Noise): Promise<void> {
  const startMs = performance.now();
  const world = new ScaleWorld();
  await form(world, NODES);
  put(world, quietJob("steady"));
  await world.until("the first job runs", STARTED_MS, () => runs(world, "steady"));
  rage(world, noise, 0);
  await world.pass(RAGE_MS);
  const before = { ...world.logged, events: world.applied.length };
  await world.pass(MEASURE_MS);
  const perSecond = (count: number): string => ((count * 1000) / MEASURE_MS).toFixed(1);
  const { entries, bytes } = world.logged;
  const events = world.applied.length - before.events;
  put(world, quietJob("new"));
  const startedMs = await patiently(world, () => runs(world, "new"));
  const victim = present(world.state.tasksOfSlot("steady", "web", 1).at(-1), "it runs");
  const host = present(world.hosts.get(present(victim.node, "it runs")), "it runs");
  host.engine?.crash(victim.id, 1);
  const isSeen = (): boolean => world.state.tasks.get(victim.id)?.healthy === false;
  const seenMs = await patiently(world, isSeen);
  const all = world.applied.filter(({ event }) => isSteady(event)).length;
  const kept = present(world.manager()?.node, "it manages").eventsSince(0).filter(isSteady).length;
  row(
    noise.name,
    perSecond(entries - before.entries),
    perSecond((bytes - before.bytes) / 1000),
    perSecond(events),
    startedMs,
    seenMs,
    `${kept} of ${all}`,
    ((performance.now() - startMs) / 1000).toFixed(0),
  );
}

function isSteady({ job }: StateEvent): boolean {
  return job === "steady";
}

function rage(world: ScaleWorld, noise: Noise, nth: number): void {
  const reservations = { cpuMilli: 1, memoryMib: 1, diskMib: 0 };
  const environment = { NTH: String(nth) };
  put(world, jobPut("noisy", serviceSpec("web", { reservations, environment, ...noise.service })));
  if (noise.isSubmittedAgain) world.queue.after(SUBMIT_EVERY_MS, () => rage(world, noise, nth + 1));
}

function quietJob(name: string): CommandOf<"job-put"> {
  return jobPut(name, serviceSpec("web", { image: "sim", replicas: QUIET_REPLICAS }));
}

function put(world: ScaleWorld, command: CommandOf<"job-put">): void {
  world.write(present(world.manager(), "it manages"), command, () => {});
}

function runs({ state }: ScaleWorld, job: string): boolean {
  const running = state.tasksOfJob(job).filter((task) => task.state === "running");
  return running.length === QUIET_REPLICAS;
}

/** Returns how long it took until the condition held, or "never" if it took too long. */
async function patiently(world: ScaleWorld, holds: () => boolean): Promise<string> {
  const startMs = world.queue.nowMs;
  while (!holds()) {
    if (world.queue.nowMs - startMs > STARTED_MS) return "never";
    await world.pass(10);
  }
  return String(world.queue.nowMs - startMs);
}
