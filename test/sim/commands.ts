import { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { every } from "../fixtures/calendar.ts";
import { jobPut, serviceSpec } from "../fixtures/cluster.ts";
import type { SimWorld } from "./world.ts";

/** The job whose schedule a user triggers. The jobs of its one-off commands begin with this too. */
export const MANUAL = "manual";

const EVERY_MS = 200;
const DAY_S = 86_400;
const SERVICE = serviceSpec("cron", {
  type: "batch",
  image: "sim",
  command: ["exit", "0", "after", "2000"],
  stopGraceMs: 1000,
  reservations: { cpuMilli: 0, memoryMib: 0, diskMib: 0 },
  restart: { condition: "none", delayMs: 0, maxAttempts: null, windowMs: 5000 },
  schedule: every(DAY_S, { overlap: "wait" }),
});
const WISH = {
  command: null,
  entrypoint: null,
  environment: {},
  workingDir: null,
  user: null,
  hasTerminal: false,
};

/** Runs one-off commands and triggers during the faults. `StartCount` checks them. */
export function runCommands(world: SimWorld): void {
  if (!world.options.hasCommands) return;
  const prng = new Prng(world.options.seed ^ 0xc0df);
  for (let atMs = 3_000; atMs < world.options.safetyMs; atMs += EVERY_MS)
    world.queue.after(atMs, () => {
      const hosts = prng.shuffle(world.running());
      const state = hosts.find(({ node }) => node?.isManager === true)?.node?.replica.state;
      if (state === undefined) return;
      const command = nextCommand(prng, state, `${MANUAL}-${atMs}`);
      hosts[0]?.request({ kind: "write", key: `command-${atMs}`, command }, 2_000, () => {});
    });
}

/** The user also restarts commands, and tries to start the tasks that replace a started one. */
function nextCommand(prng: Prng, state: ClusterState, name: string): UserCommand {
  if (!state.jobs.has(MANUAL)) return jobPut(MANUAL, SERVICE);
  const target = { job: MANUAL, service: SERVICE.name };
  const tasks = [...state.tasks.values()].filter(({ spec }) => spec.oneOff !== undefined);
  const roll = prng.below(100);
  if (roll < 15) return { kind: "job-trigger", ...target };
  if (roll < 35 || tasks.length === 0)
    return { kind: "one-off-create", name, ...target, wish: WISH };
  const { id, job } = prng.pick(tasks);
  if (roll < 45) return { kind: "job-restart", job, service: null, ifVersion: null };
  if (roll < 50) return { kind: "job-remove", job, force: true };
  return { kind: "one-off-start", task: id };
}
