import { isVoter } from "../../consensus/membership.ts";
import type { Prng } from "../../lib/prng.ts";
import { MASS_FAILURE_PERCENT } from "../../node/core/timing.ts";
import {
  MASS_FAILURE_HOLD_MS,
  MASS_FAILURE_WINDOW_MS,
  massFailureHold,
} from "../../scheduler/mass-failure.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { UserCommand } from "../../node/core/request.ts";
import type { SimHost } from "./host.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

/**
 * A drill in which most nodes fail at once. Their tasks must wait for the mass-failure hold, and be
 * placed when it ends.
 */

const LOOK_MS = 250;
/** How long it may take to place all tasks of the drill's job. */
const PLACED_MS = 10_000;
/** How long it may take to notice the last failed node, with lost messages and slow disks. */
const DOWN_MS = 15_000;
/** How long to observe a hold before it is released. */
const WATCH_MS = 5_000;
/**
 * The longest time that a hold may last. It is a tenth longer than the manager's own limit, because
 * the manager's clock may run slow.
 */
const HOLD_MAX_MS = 1.1 * (MASS_FAILURE_HOLD_MS + MASS_FAILURE_WINDOW_MS);

const JOB = "mass";

/**
 * Crashes all nodes that a quorum does not need, and checks the mass-failure hold. Does nothing if
 * these nodes are too few for a mass failure.
 */
export function loseMost(world: SimWorld, prng: Prng, manager: SimHost): void {
  const fallen = besideQuorum(world, prng, manager);
  if (fallen.length < 3 || fallen.length * 100 <= world.hosts.size * MASS_FAILURE_PERCENT) return;
  write(world, manager, "mass-put", jobPut(2 * world.hosts.size));
  const isRunning = (state: ClusterState): boolean =>
    fallen.every(({ id }) => state.tasksOfJob(JOB).some(({ node }) => node === id));
  if (!waitFor(world, manager, PLACED_MS, isRunning)) return;
  for (const host of fallen) world.crash(host, "mass loss", 2 * HOLD_MAX_MS);
  const isHeld = (state: ClusterState): boolean => {
    const hold = massFailureHold(state, MASS_FAILURE_PERCENT, manager.node?.timeMs ?? 0);
    return fallen.every(({ id }) => hold?.down.has(id) === true) && heldIn(state).length > 0;
  };
  if (!waitFor(world, manager, DOWN_MS, isHeld)) {
    if (!leads(manager)) return;
    throw new Violation(
      "mass-failure hold",
      `${fallen.length} nodes crashed, but the hold did not begin`,
    );
  }
  const releases = prng.chance(500);
  watch(world, manager, releases ? WATCH_MS : HOLD_MAX_MS);
  if (!leads(manager)) return;
  if (releases) write(world, manager, "mass-release", { kind: "hold-release" });
  if (waitFor(world, manager, PLACED_MS, (state) => heldIn(state).length === 0)) return;
  if (leads(manager))
    throw new Violation("mass-failure hold", `the hold has ended, but tasks are still held back`);
}

/**
 * Checks that no held task is placed before the hold ends. Stops checking when the manager no
 * longer leads.
 */
function watch(world: SimWorld, manager: SimHost, mostMs: number): void {
  const endMs = world.queue.nowMs + mostMs;
  const held = heldIn(stateOf(manager));
  while (world.queue.nowMs < endMs) {
    world.until(world.queue.nowMs + LOOK_MS);
    if (!leads(manager)) return;
    const state = stateOf(manager);
    if (
      state === undefined ||
      massFailureHold(state, MASS_FAILURE_PERCENT, manager.node?.timeMs ?? 0) === null
    )
      return;
    const now = new Set(heldIn(state));
    const placed = held.find((task) => !now.has(task));
    if (placed === undefined) continue;
    throw new Violation(
      "mass-failure hold",
      `${placed} is no longer held back, although the hold has not ended`,
    );
  }
}

/**
 * All nodes outside a minimal quorum, which is the manager and just enough other voters for a
 * majority.
 */
function besideQuorum(world: SimWorld, prng: Prng, manager: SimHost): readonly SimHost[] {
  const membership = manager.node?.replica.membership;
  if (membership === undefined) return [];
  const others = prng.shuffle(world.running().filter((host) => host !== manager));
  const voters = others.filter((host) => isVoter(membership, host.node?.replica.raftId ?? 0));
  const needed = new Set(voters.slice(0, Math.floor(membership.voters.length / 2)));
  return others.filter((host) => !needed.has(host));
}

/** Tries again like a client, because a manager with a small log refuses writes as overloaded. */
function write(world: SimWorld, manager: SimHost, key: string, command: UserCommand): void {
  const isTaken = (): boolean => {
    let isRefused = false;
    manager.request({ kind: "write", key, command }, PLACED_MS, ({ kind }) => {
      isRefused = kind === "refused";
    });
    return !isRefused;
  };
  if (!isTaken()) waitFor(world, manager, PLACED_MS, isTaken);
}

function jobPut(replicas: number): UserCommand {
  const service = {
    name: "web",
    type: "service",
    image: "sim",
    driver: null,
    entrypoint: null,
    command: ["run"],
    environment: {},
    workingDir: null,
    ports: [],
    volumes: [],
    files: [],
    replicas,
    reservations: { cpuMilli: 10, memoryMib: 8, diskMib: 0 },
    limits: { cpuMilli: null, memoryMib: null },
    options: {},
    restart: { condition: "any", delayMs: 500, maxAttempts: null, windowMs: 5_000 },
    constraints: [],
    stopGraceMs: 1_000,
    partition: "at-least-one",
    health: null,
    dependsOn: [],
  } as const;
  return {
    kind: "job-put",
    spec: { name: JOB, services: [service] },
    ifVersion: null,
    origin: null,
    isNameGuessed: false,
  };
}

/** The tasks of the job that the hold keeps pending. */
function heldIn(state: ClusterState | undefined): readonly string[] {
  const tasks = state?.tasksOfJob(JOB) ?? [];
  return tasks
    .filter(({ message }) => typeof message !== "string" && message.code === "mass-failure-hold")
    .map(({ id }) => id);
}

function stateOf({ node }: SimHost): ClusterState | undefined {
  return node?.replica.state;
}

function leads({ node }: SimHost): boolean {
  return node?.isManager === true;
}

/** Whether the condition became true in time, on a manager that was still leading. */
function waitFor(
  world: SimWorld,
  manager: SimHost,
  withinMs: number,
  holds: (state: ClusterState) => boolean,
): boolean {
  const endMs = world.queue.nowMs + withinMs;
  while (world.queue.nowMs < endMs) {
    world.until(world.queue.nowMs + LOOK_MS);
    const state = stateOf(manager);
    if (!leads(manager) || state === undefined) return false;
    if (holds(state)) return true;
  }
  return false;
}
