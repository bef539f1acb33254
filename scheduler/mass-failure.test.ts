import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { idOf, nodeFacts, serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import type { MassFailureHold } from "./mass-failure.ts";
import {
  MASS_FAILURE_HOLD_MS,
  MASS_FAILURE_WINDOW_MS,
  massFailureHold,
  countHeld,
} from "./mass-failure.ts";

const SECOND = 1000;
const MINUTE = 60 * SECOND;
/** The end of a hold is rounded up to a multiple of this. */
const STEP = 15 * SECOND;
const WEEK = 7 * 24 * 60 * MINUTE;
const START = 1_000_000_000;

/** Creates a cluster. Each letter of `nodes` is the name of one node. */
function clusterOf(nodes: string): TestCluster {
  const cluster = new TestCluster();
  cluster.now = START;
  cluster.admit(...Array.from(nodes));
  return cluster;
}

/** Carries out steps such as `0 down ab, 5 release`. Their times are relative to START. */
function play(cluster: TestCluster, steps: string): void {
  for (const step of steps.split(", ")) {
    const [at, what, nodes = ""] = step.split(" ");
    expect(step).toMatch(/^\d+ (release|(down|ready|leave|remove) [a-z]+)$/);
    cluster.now = START + Number(at);
    if (what === "release") cluster.apply({ kind: "hold-release" });
    for (const name of nodes) {
      const node = idOf(name);
      if (what === "down" || what === "ready") cluster.liveness(name, what);
      if (what === "leave") cluster.apply({ kind: "node-leave", node, force: false });
      if (what === "remove") cluster.apply({ kind: "node-remove", node, force: true });
    }
  }
}

/**
 * Returns the hold as text. For example, `4 of 6` means that four of six nodes are down, and `off`
 * that there is no hold.
 */
function seen(cluster: TestCluster, sharePercent: number, at: number): string {
  const hold = massFailureHold(cluster.state, sharePercent, START + at);
  return hold === null ? "off" : `${hold.down.size} of ${hold.nodes}`;
}

describe("the mass-failure hold", () => {
  it.each<[why: string, nodes: string, steps: string, at: number, wanted: string]>([
    ["one lost node is not a mass failure", "abc", "0 down a", 0, "off"],
    ["two lost nodes of three are not a mass failure", "abc", "0 down ab", 0, "off"],
    ["three lost nodes of four are a mass failure", "abcd", "0 down abc", 0, "3 of 4"],
    ["losing exactly the given share is not a mass failure", "abcdef", "0 down abc", 0, "off"],
    ["losing more than the given share is a mass failure", "abcdef", "0 down abcd", 0, "4 of 6"],
    ["losing all nodes is a mass failure", "abcd", "0 down abcd", 0, "4 of 4"],
    [
      "nodes may go down one after the other within the window",
      "abcd",
      "0 down a, 30000 down b, 60000 down c",
      60_000,
      "3 of 4",
    ],
    [
      "a node that goes down a millisecond after the window does not count",
      "abcd",
      "0 down a, 30000 down b, 60001 down c",
      60_001,
      "off",
    ],
    [
      "the window may begin with any of the lost nodes",
      "abcdefg",
      "0 down a, 50000 down bc, 70000 down de",
      70_000,
      "4 of 6",
    ],
    [
      "overlapping mass failures count as one",
      "abcdefg",
      "0 down ab, 50000 down cd, 100000 down e",
      100_000,
      "5 of 7",
    ],
    ["a node that is back no longer counts", "abcdef", "0 down abcde, 5 ready a", 5, "4 of 6"],
    ["the hold ends when enough nodes are back", "abcdef", "0 down abcd, 5 ready a", 5, "off"],
    [
      "the hold ends when fewer than three are still down",
      "abcd",
      "0 down abcd, 5 ready ab",
      5,
      "off",
    ],
    [
      "a node that goes down again later no longer counts with the others",
      "abcd",
      "0 down abc, 100000 ready a, 100000 down a",
      100_000,
      "off",
    ],
    [
      "a node that goes down again within the window still counts",
      "abcd",
      "0 down abc, 10000 ready a, 20000 down a",
      20_000,
      "3 of 4",
    ],
    ["a node that leaves does not count", "abcdef", "0 down abcd, 5 leave a", 5, "3 of 5"],
    ["a removed node does not count", "abcdef", "0 down abcd, 5 remove ab", 5, "off"],
    ["a node that was already leaving does not count", "abcdef", "0 leave a, 5 down abc", 5, "off"],
    [
      "nodes that have been down for weeks do not count as lost with a later node",
      "abcdefg",
      `0 down abcd, ${WEEK} down e`,
      WEEK,
      "off",
    ],
    [
      "nodes that have been down for weeks do not count as present in a mass failure",
      "abcdefghi",
      `0 down abcd, ${WEEK} down efg`,
      WEEK,
      "3 of 5",
    ],
    [
      "later failures of single nodes do not add up to a mass failure",
      "abcdefgh",
      "0 down abc, 100000 down d, 200000 down e, 250000 down f",
      250_000,
      "off",
    ],
  ])("%s", (_why, nodes, steps, at, wanted) => {
    const cluster = clusterOf(nodes);
    play(cluster, steps);
    expect(seen(cluster, 50, at)).toBe(wanted);
  });

  it("counts only nodes that may run tasks", () => {
    const cluster = clusterOf("abc");
    for (const name of "xyz") cluster.admitWith(name, { mayWork: false });
    play(cluster, "0 down xyza");
    expect(seen(cluster, 50, 0)).toBe("off");
    play(cluster, "1 down bc");
    expect(seen(cluster, 50, 1)).toBe("3 of 3");
  });

  it("never begins at 100 percent, and otherwise compares the share of lost nodes", () => {
    const cluster = clusterOf("abcd");
    play(cluster, "0 down abcd");
    expect(seen(cluster, 100, 0)).toBe("off");
    expect(seen(cluster, 99, 0)).toBe("4 of 4");
    play(cluster, "1 ready a");
    expect(seen(cluster, 75, 1)).toBe("off");
    expect(seen(cluster, 74, 1)).toBe("3 of 4");
  });

  it("lasts for a fixed time after the last node went down, rounded up to a full step", () => {
    const cluster = clusterOf("abcd");
    play(cluster, "0 down ab, 20001 down c");
    const { sinceMs, untilMs } = massFailureHold(cluster.state, 50, cluster.now) ?? {
      sinceMs: 0,
      untilMs: 0,
    };
    expect(sinceMs).toBe(START);
    expect(untilMs % STEP).toBe(0);
    expect(untilMs - (START + 20_001)).toBeGreaterThanOrEqual(MASS_FAILURE_HOLD_MS);
    expect(untilMs - (START + 20_001)).toBeLessThan(MASS_FAILURE_HOLD_MS + STEP);
    expect(seen(cluster, 50, untilMs - START - 1)).toBe("3 of 4");
    expect(seen(cluster, 50, untilMs - START)).toBe("off");
  });

  it("a release covers the nodes that went down before it in the log, even in the same millisecond", () => {
    const cluster = clusterOf("abcdefgh");
    play(cluster, "0 down abcde, 0 release");
    expect(seen(cluster, 50, 0)).toBe("off");
    play(cluster, "0 down fgh");
    expect(seen(cluster, 50, 0)).toBe("3 of 3");
    play(cluster, "1 ready a, 2 down a");
    expect(seen(cluster, 50, 2)).toBe("4 of 4");
  });
});

describe("releasing the hold", () => {
  it("adds one event, and a second release changes nothing", () => {
    const cluster = clusterOf("abcd");
    play(cluster, "0 down abc");
    const { length } = cluster.events;
    expect(cluster.apply({ kind: "hold-release" })).toMatchObject({ kind: "done", changed: true });
    const index = cluster.log.length;
    expect(cluster.state.holdReleasedIndex).toBe(index);
    const hash = cluster.state.hash();
    expect(cluster.apply({ kind: "hold-release" })).toMatchObject({ changed: false });
    expect(cluster.state.holdReleasedIndex).toBe(index);
    expect(cluster.state.hash()).toBe(hash);
    expect(cluster.events.slice(length).map(({ type, message }) => [type, message])).toEqual([
      [
        "cluster",
        "the mass-failure hold was released: the tasks of the 3 nodes that are down will now be replaced",
      ],
    ]);
  });

  it("changes nothing if no node that counts is down", () => {
    const cluster = clusterOf("ab");
    cluster.admitWith("x", { mayWork: false });
    play(cluster, "0 down x");
    expect(cluster.apply({ kind: "hold-release" })).toMatchObject({ changed: false });
  });
});

describe("a node's record", () => {
  it("has the time and log index of the last change of liveness", () => {
    const cluster = clusterOf("a");
    const of = (): unknown => {
      const { livenessAtMs, livenessIndex } = cluster.state.nodes.get(idOf("a")) ?? {};
      return [livenessAtMs, livenessIndex];
    };
    expect(of()).toEqual([START, 2]);
    play(cluster, "5 ready a");
    expect(of(), "the node was already ready").toEqual([START, 2]);
    play(cluster, "10 down a");
    expect(of()).toEqual([START + 10, 4]);
    cluster.apply({ kind: "node-leave", node: idOf("a"), force: false });
    const facts = nodeFacts("a", { datacenter: "elsewhere" });
    cluster.apply({ kind: "node-facts", node: idOf("a"), facts });
    expect(of(), "other changes have no effect").toEqual([START + 10, 4]);
    cluster.now = START + 20;
    cluster.admit("a");
    expect(of(), "the node was admitted again").toEqual([START + 20, 7]);
  });
});

type Move = { readonly node: number; readonly what: number; readonly afterMs: number };

const moves: fc.Arbitrary<readonly Move[]> = fc.array(
  fc.record({
    node: fc.nat(8),
    what: fc.nat(11),
    afterMs: fc.oneof(fc.nat(3_000), fc.nat(90_000)),
  }),
  { maxLength: 40, size: "max" },
);

/** Makes a random change to the cluster. Most of these changes are failures of nodes. */
function move(cluster: TestCluster, { node, what, afterMs }: Move): void {
  cluster.now += afterMs;
  const name = "abcdefghi"[node] ?? "a";
  if (what < 7) cluster.liveness(name, "down");
  else if (what < 9) cluster.liveness(name, "ready");
  else if (what === 9) cluster.apply({ kind: "node-leave", node: idOf(name), force: false });
  else if (what === 10) cluster.apply({ kind: "node-remove", node: idOf(name), force: true });
  else cluster.apply({ kind: "hold-release" });
}

/**
 * Returns the nodes that a hold should include. It follows the definition of a mass failure
 * literally, without any optimization.
 */
function expected(cluster: TestCluster, sharePercent: number, now: number): string {
  const members = [...cluster.state.nodes.values()].filter((node) => node.mayWork && !node.leaving);
  const { holdReleasedIndex } = cluster.state;
  const lost = members.filter(
    (node) => node.liveness === "down" && node.livenessIndex > holdReleasedIndex,
  );
  const down = new Set<string>();
  for (const { livenessAtMs: begin } of lost) {
    const fell = lost.filter(
      ({ livenessAtMs: at }) => at >= begin && at <= begin + MASS_FAILURE_WINDOW_MS,
    );
    const were = members.filter(
      (node) => node.liveness === "ready" || (lost.includes(node) && node.livenessAtMs >= begin),
    );
    if (fell.length < 3 || fell.length / were.length <= sharePercent / 100) continue;
    const last = Math.max(...fell.map(({ livenessAtMs }) => livenessAtMs));
    if (Math.ceil((last + MASS_FAILURE_HOLD_MS) / STEP) * STEP <= now) continue;
    for (const { id } of fell) down.add(id);
  }
  return [...down].toSorted().join(" ");
}

function named(hold: MassFailureHold | null): string {
  return [...(hold?.down ?? [])].toSorted().join(" ");
}

describe("after any sequence of changes", () => {
  it("the mass-failure hold follows its definition, and time alone only ends it", async () => {
    let on = 0;
    await fc.assert(
      fc.property(moves, fc.constantFrom(1, 30, 50, 80, 100), (list, share) => {
        const cluster = clusterOf("abcdefghi");
        for (const each of list) {
          move(cluster, each);
          const hold = massFailureHold(cluster.state, share, cluster.now);
          expect(named(hold)).toBe(expected(cluster, share, cluster.now));
          if (hold === null) continue;
          on += 1;
          const { down, nodes, sinceMs, untilMs } = hold;
          expect(down.size).toBeGreaterThanOrEqual(3);
          expect(nodes).toBeLessThanOrEqual(9);
          expect(sinceMs).toBeLessThanOrEqual(cluster.now);
          expect(untilMs).toBeLessThanOrEqual(cluster.now + MASS_FAILURE_HOLD_MS + STEP);
          for (const id of down) expect(cluster.state.nodes.get(id)?.liveness).toBe("down");
          let before = named(hold);
          for (let at = cluster.now; at <= untilMs; at += STEP) {
            const then = named(massFailureHold(cluster.state, share, at));
            for (const id of then.split(" "))
              expect(before, "time alone adds no node").toContain(id);
            before = then;
          }
          expect(massFailureHold(cluster.state, share, untilMs)).toBeNull();
        }
      }),
      { numRuns: 300 },
    );
    expect(on, "the runs had enough holds to be meaningful").toBeGreaterThan(50);
  });
});

describe("the number of held tasks", () => {
  it("counts the tasks that the hold keeps pending now", () => {
    const cluster = clusterOf("abcd");
    cluster.put("j", serviceSpec("s", { replicas: 8 }), serviceSpec("t", { replicas: 4 }));
    cluster.settle();
    play(cluster, "0 down abc");
    const held = (): number => {
      const hold = massFailureHold(cluster.state, 50, cluster.now);
      return hold === null ? -1 : countHeld(cluster.state, hold);
    };
    expect(held(), "there are no replacements before the first pass").toBe(0);
    cluster.settle();
    expect(held()).toBe(9);
    cluster.apply({ kind: "job-stop", job: "j", service: "t" });
    cluster.settle();
    expect(held()).toBe(6);
  });
});
