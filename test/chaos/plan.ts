import { Prng } from "../../lib/prng.ts";

/** Plans which faults happen to which nodes, and when. The seed determines the plan. */

/** The current manager, or the index of a node, which is taken modulo the number of nodes. */
export type FaultTarget = "manager" | number;

/** Faults that affect processes and not the network. */
export type ProcessFault =
  /** kill -9, then a restart. */
  | { readonly kind: "kill"; readonly target: FaultTarget; readonly downMs: number }
  /** SIGSTOP, then SIGCONT. */
  | { readonly kind: "pause"; readonly target: FaultTarget; readonly forMs: number }
  /** SIGTERM, then a restart. */
  | { readonly kind: "restart"; readonly target: FaultTarget; readonly downMs: number }
  /** Several nodes killed at once, as when a rack loses power. */
  | { readonly kind: "kill-many"; readonly count: number; readonly downMs: number }
  /** The date of a node jumps, and later jumps back. */
  | {
      readonly kind: "date";
      readonly target: FaultTarget;
      readonly aheadMs: number;
      readonly forMs: number;
    }
  | { readonly kind: "transfer" };

export type NetworkFault =
  | {
      readonly kind: "cut";
      readonly cut: CutKind;
      readonly target: FaultTarget;
      readonly forMs: number;
    }
  | { readonly kind: "loss"; readonly target: FaultTarget; readonly forMs: number };

/** Several nodes change their addresses at once, while they run or between stop and start. */
export interface MoveFault {
  readonly kind: "move";
  readonly how: "live" | "restart";
  readonly count: number;
}

/**
 * A node joins, leaves, or fails forever and is removed. If there are very few or very many nodes,
 * a different change may be made instead of `change`.
 */
export interface MemberFault {
  readonly kind: "member";
  readonly change: "join" | "leave" | "lose";
  readonly target: FaultTarget;
}

/** An engine by its index, or the engine with the most running containers. */
export type EngineTarget = number | "busiest";

/** Faults of Docker engines and of what is in them. */
export type EngineFault =
  /** kill -9, then a restart. The containers `continue`, or `end` as when the power fails. */
  | {
      readonly kind: "engine-kill";
      readonly target: EngineTarget;
      readonly containers: "continue" | "end";
      readonly downMs: number;
    }
  /** SIGSTOP, then SIGCONT. */
  | { readonly kind: "engine-pause"; readonly target: EngineTarget; readonly forMs: number }
  /** A whole machine loses its power: its node, its engine and all tasks. */
  | { readonly kind: "power"; readonly target: EngineTarget; readonly downMs: number }
  /** SIGTERM, which ends the containers, and a restart. */
  | { readonly kind: "engine-restart"; readonly target: EngineTarget }
  /** A container of a task is killed or removed without telling orch. */
  | { readonly kind: "container"; readonly target: EngineTarget; readonly how: "kill" | "remove" }
  /** The image is removed, and imported again. */
  | { readonly kind: "image"; readonly target: EngineTarget; readonly forMs: number };

export type PlannedFault = ProcessFault | NetworkFault | MoveFault | MemberFault | EngineFault;

/** How the link of a node is cut: see `Namespaces.cut`. */
export type CutKind = "isolated" | "deaf" | "mute" | "from-one";

export interface PlanItem {
  readonly afterMs: number;
  readonly fault: PlannedFault;
}

/**
 * The duration of the occasional very long fault. In this time the cluster declares the node down,
 * waits for its leases to end, and replaces its tasks.
 */
const VERY_LONG = { leastMs: 15_000, mostMs: 35_000 } as const;

const DATE_JUMP_MS = 3_600_000;
/** How long a date is wrong at most. */
const DATE_WRONG_MS = 60_000;
/** How long an engine hangs or is down, unless the fault is part of a long rest. */
const ENGINE_AWAY_MS = { least: 3_000, most: 40_000 } as const;
/** How long an engine lacks the image. */
export const IMAGE_AWAY_MS = { least: 3_000, most: 20_000 } as const;
/**
 * In runs with engines, a long rest follows after this many faults. During the rest only one engine
 * is unavailable, and all slots must be running before the rest ends.
 */
const FAULTS_BEFORE_REST = 60;
const LONG_REST_MS = 130_000;

/** Which kinds of faults a run can have besides process faults. */
export interface FaultScope {
  /** Whether each node has a network namespace. */
  readonly network: boolean;
  /** Whether each node has a Docker engine. */
  readonly engines: boolean;
}

/** Generates faults without end. The same arguments give the same faults. */
export function* plannedFaults(
  seed: number,
  nodes: number,
  { network, engines }: FaultScope,
): Generator<PlanItem> {
  const prng = new Prng(seed);
  for (let count = 1; ; count += 1) {
    if (engines && count % FAULTS_BEFORE_REST === 0) yield* longRest(prng);
    // Sometimes the cluster gets a rest, in which it must recover.
    const afterMs = prng.chance(80) ? prng.between(8_000, 12_000) : prng.between(300, 4_500);
    const target: FaultTarget = prng.chance(450) ? "manager" : prng.below(nodes);
    const forMs = prng.chance(250) ? prng.between(4_000, 9_000) : prng.between(50, 2_500);
    const isVeryLong = prng.chance(60);
    const { leastMs, mostMs } = VERY_LONG;
    const lastsMs = isVeryLong ? prng.between(leastMs, mostMs) : forMs;
    const fault =
      engines && prng.chance(400)
        ? drawForEngine(prng, prng.below(nodes))
        : draw(prng, target, lastsMs, nodes, network);
    yield { afterMs, fault };
  }
}

function* longRest(prng: Prng): Generator<PlanItem> {
  const target = "busiest";
  const fault: EngineFault = prng.chance(500)
    ? { kind: "engine-pause", target, forMs: LONG_REST_MS }
    : { kind: "engine-kill", target, containers: "end", downMs: LONG_REST_MS };
  yield { afterMs: 0, fault };
  yield { afterMs: LONG_REST_MS, fault: { kind: "transfer" } };
}

function drawForEngine(prng: Prng, target: number): EngineFault {
  const awayMs = prng.between(ENGINE_AWAY_MS.least, ENGINE_AWAY_MS.most);
  const lot = prng.below(1_000);
  if (lot < 250) {
    const containers = prng.pick(["continue", "end"] as const);
    return { kind: "engine-kill", target, containers, downMs: awayMs };
  }
  if (lot < 450) return { kind: "engine-pause", target, forMs: awayMs };
  if (lot < 530) return { kind: "power", target, downMs: awayMs };
  if (lot < 650) return { kind: "engine-restart", target };
  if (lot < 850) return { kind: "container", target, how: prng.pick(["kill", "remove"] as const) };
  const forMs = prng.between(IMAGE_AWAY_MS.least, IMAGE_AWAY_MS.most);
  return { kind: "image", target, forMs };
}

function draw(
  prng: Prng,
  target: FaultTarget,
  forMs: number,
  nodes: number,
  network: boolean,
): PlannedFault {
  if (prng.chance(60)) {
    const aheadMs = prng.between(0, 2 * DATE_JUMP_MS) - DATE_JUMP_MS;
    return { kind: "date", target, aheadMs, forMs: prng.between(1_000, DATE_WRONG_MS) };
  }
  const lot = prng.below(network ? 2_000 : 1_400);
  if (lot < 330) return { kind: "kill", target, downMs: forMs };
  // This is long enough for the election of a new leader, but so short that clients still wait for
  // an answer from the old leader.
  if (lot < 430) return { kind: "pause", target, forMs: prng.between(1_500, 3_800) };
  if (lot < 590) return { kind: "pause", target, forMs };
  if (lot < 780) return { kind: "restart", target, downMs: forMs };
  if (lot < 860) return { kind: "kill-many", count: prng.between(2, nodes), downMs: forMs };
  if (lot < 1_000) return { kind: "transfer" };
  if (lot < 1_260) {
    const change = prng.pick(["join", "leave", "lose"] as const);
    return { kind: "member", change, target };
  }
  if (lot < 1_400) {
    const how = network && prng.chance(600) ? "live" : "restart";
    return { kind: "move", how, count: prng.chance(700) ? 1 : prng.between(2, nodes) };
  }
  if (lot < 1_550) return { kind: "loss", target, forMs };
  const cut = prng.pick(["isolated", "deaf", "mute", "from-one"] as const);
  return { kind: "cut", cut, target, forMs };
}
