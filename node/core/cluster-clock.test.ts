import { describe, expect, it, test } from "vitest";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { type Machine, NodeWorld } from "../../test/fixtures/node-world.ts";
import { ClusterClock } from "./cluster-clock.ts";
import { decodeEnvelope } from "../../state/cluster.ts";

const SECOND = 1_000;
const HOUR = 3_600 * SECOND;
const YEAR = 365 * 24 * HOUR;
/** The time of the last command in these tests. */
const LAST = 1_700_000_000_000;

/** The clock of a node that starts `offMs` after the last command. */
function clockAfter(offMs: number, dateOffsetMs = 0): ClusterClock {
  const clock = new ClusterClock();
  clock.applied({ timeMs: LAST, dateOffsetMs }, LAST + dateOffsetMs + offMs);
  return clock;
}

describe("a node that has heard no manager", () => {
  it.each([
    ["continues after the time for which the cluster was off", 8 * HOUR, 8 * HOUR],
    ["never goes back, even if the machine's date is too early", -HOUR, 0],
    ["does not believe that the cluster was off for years", 50 * YEAR, 0],
  ])("%s", (_, offMs, passedMs) => {
    expect(clockAfter(offMs).at(LAST + offMs)).toBe(LAST + passedMs);
    expect(clockAfter(offMs, -3 * YEAR).at(LAST - 3 * YEAR + offMs)).toBe(LAST + passedMs);
  });

  it("does not count time if the machine does not know the date", () => {
    const clock = new ClusterClock();
    clock.dateSet(null);
    clock.applied({ timeMs: LAST, dateOffsetMs: 0 }, LAST + HOUR);
    expect(clock.at(LAST + HOUR + 5)).toBe(LAST + 5);
  });
});

it("a new manager continues the time that the last one told, whatever its own clock says", () => {
  const clock = new ClusterClock();
  clock.applied({ timeMs: LAST, dateOffsetMs: 0 }, LAST - HOUR);
  clock.told({ timeMs: LAST + 500, dateOffsetMs: 0 }, LAST - HOUR);
  clock.manage();
  clock.dateSet(30 * HOUR);
  expect(clock.at(LAST - HOUR + 100)).toBe(LAST + 600);
});

/** Returns the error of the cluster's date, sampled every ten minutes. */
function errorsOf(beforeMs: number, hours: number): number[] {
  const clock = new ClusterClock();
  clock.manage();
  let state = { timeMs: LAST, dateOffsetMs: beforeMs };
  const found: number[] = [];
  for (let now = LAST; now <= LAST + hours * HOUR; now += HOUR / 6) {
    const dateMs = state.timeMs + state.dateOffsetMs;
    const stamp = clock.stamp(state, now);
    clock.proposed(stamp, state);
    state = { dateOffsetMs: state.dateOffsetMs, ...stamp };
    expect(state.timeMs).toBe(now);
    expect(state.timeMs + state.dateOffsetMs).toBeGreaterThanOrEqual(dateMs);
    found.push(state.dateOffsetMs);
  }
  return found;
}

describe("the manager's corrections of the date", () => {
  it("are made at once if it is too early", () => {
    expect(errorsOf(-HOUR, 1)).toEqual([0, 0, 0, 0, 0, 0, 0]);
  });

  it("slow it down to half speed if it is too late", () => {
    const found = errorsOf(HOUR, 3);
    expect(found.slice(0, 13)).toEqual(
      Array.from({ length: 13 }, (_, tens) => HOUR - (tens * HOUR) / 12),
    );
    expect(found.slice(13)).toEqual([0, 0, 0, 0, 0, 0]);
  });

  it("are not made for less than a second, or if the machine does not know the date", () => {
    const clock = new ClusterClock();
    clock.manage();
    const state = { timeMs: LAST, dateOffsetMs: 999 };
    expect(clock.stamp(state, LAST)).toEqual({ timeMs: LAST });
    clock.dateSet(null);
    expect(clock.stamp({ ...state, dateOffsetMs: HOUR }, LAST)).toEqual({ timeMs: LAST });
  });

  it("never turn the date back if entries are still on their way", () => {
    const clock = new ClusterClock();
    clock.manage();
    const state = { timeMs: LAST, dateOffsetMs: 0 };
    clock.dateSet(HOUR);
    const early = clock.stamp(state, LAST + 1);
    clock.proposed(early, state);
    clock.dateSet(0);
    const late = clock.stamp(state, LAST + 2);
    expect(early.dateOffsetMs).toBe(HOUR);
    expect(late.timeMs + (late.dateOffsetMs ?? 0)).toBeGreaterThan(LAST + HOUR);
  });
});

/** The times of all log entries of a node. */
function timesOf({ image }: Machine): number[] {
  return image.entries
    .filter(({ kind, data }) => kind === "normal" && data.length > 0)
    .map(({ data }) => decodeEnvelope(data).timeMs);
}

test("managers whose clocks differ by hours count the same time", () => {
  const { world, a } = NodeWorld.founded();
  const machines = [a, world.join("b", a), world.join("c", a)];
  const begunMs = world.now;
  const first = a.node.timeMs;
  for (const [n, machine] of machines.entries()) {
    machine.aheadMs = [0, 5 * HOUR, 2 * HOUR][n] ?? 0;
    machine.start();
    machine.runEngine();
    world.pass(5 * SECOND);
  }
  world.until("three voters", () => a.node.replica.membership.voters.length === 3);
  for (const machine of [...machines, ...machines]) {
    world.until("a manager", () => machines.some(({ node }) => node.isManager));
    const manager = machines.find(({ node }) => node.isManager) ?? a;
    if (manager !== machine) manager.request({ kind: "transfer", node: machine.id });
    world.until("the transfer", () => machine.node.isManager);
    machine.write(jobPut("j", serviceSpec("s")), `put-${world.now}`);
    world.pass(2 * SECOND);
  }
  const times = timesOf(a);
  expect(times).toEqual(times.toSorted((x, y) => x - y));
  for (const { node } of machines) {
    expect(node.timeMs - first).toBeGreaterThan(world.now - begunMs - 5 * SECOND);
    expect(node.timeMs - first).toBeLessThanOrEqual(world.now - begunMs);
  }
});
