import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { idOf, USAGE } from "../../../test/fixtures/cluster.ts";
import type { Digest } from "../message.ts";
import {
  DIGEST_LATE_MS,
  FULL_MESH_NODES,
  GOSSIP_MAX_MS,
  GOSSIP_MIN_MS,
  GOSSIP_PER_SECOND,
} from "../timing.ts";
import { Digests } from "./gossip.ts";

const [A, B] = [idOf("a"), idOf("b")];
const START = 1_000_000;

function members(count: number): { readonly id: typeof A }[] {
  return Array.from({ length: count }, (_, i) => ({ id: idOf(`m${i}`) }));
}

function digest(count: number, changes: Partial<Digest> = {}): Digest {
  return { usage: USAGE, tasks: 1, orchVersion: "0.1.0", count, ...changes };
}

/** How many digests one of `nodes` members publishes in `durationMs`. */
function published(nodes: number, durationMs: number): number {
  const digests = new Digests(A, "0.1.0");
  digests.measured(USAGE, 0, START);
  const all = members(nodes);
  let count = 0;
  for (let now = START; now < START + durationMs; now += 100) {
    if (digests.due(all, now) !== null) count += 1;
  }
  return count;
}

describe("a node's own digest", () => {
  it("does not exist before the first measurement, and then has the newest figures", () => {
    const digests = new Digests(A, "0.1.0");
    expect(digests.due(members(3), START)).toBeNull();
    digests.measured(USAGE, 2, START);
    expect(digests.due(members(3), START + 100)).toEqual(digest(START + 100, { tasks: 2 }));
    const busier = { ...USAGE, cpuMilli: 900 };
    digests.measured(busier, 3, START + 1_000);
    expect(digests.due(members(3), START + 1_000)).toBeNull();
    expect(digests.due(members(3), START + 100 + 1.5 * GOSSIP_MIN_MS)).toMatchObject({
      usage: busier,
      tasks: 3,
    });
  });

  it.each([
    ["a new task", (digests: Digests, now: number) => digests.measured(USAGE, 1, now)],
    ["a new peer", (digests: Digests, now: number) => digests.peerUp(now)],
  ])("is rare without news, and follows %s soon and twice", (_, tell) => {
    const digests = new Digests(A, "0.1.0");
    let now = START;
    const countIn = (ms: number) =>
      Array.from({ length: ms / 100 }, () => digests.due(members(3), (now += 100))).filter(Boolean)
        .length;
    digests.measured(USAGE, 0, now);
    countIn(10_000);
    digests.measured({ ...USAGE, cpuMilli: 900 }, 0, now);
    expect(countIn(200_000)).toBeOneOf([9, 10]);
    tell(digests, now);
    expect(countIn(2.5 * GOSSIP_MIN_MS)).toBeGreaterThanOrEqual(2);
  });

  it("is published at each node's own time, even if all started together", () => {
    const all = members(100);
    const nodes = all.map(({ id }) => new Digests(id, "0.1.0"));
    for (const node of nodes) node.measured(USAGE, 0, START);
    const everyMs = (1_000 * all.length) / GOSSIP_PER_SECOND;
    const byPeriod = new Map<number, number>();
    for (let now = START; now < START + 3 * everyMs; now += 100) {
      const said = nodes.filter((node) => node.due(all, now) !== null).length;
      const period = Math.floor((now - START) / 10_000);
      byPeriod.set(period, (byPeriod.get(period) ?? 0) + said);
    }
    byPeriod.delete(0);
    expect(Math.max(...byPeriod.values())).toBeLessThan(2 * 10 * GOSSIP_PER_SECOND);
  });

  it("is published so rarely that all nodes together stay within the budget", async () => {
    await fc.assert(
      fc.property(fc.integer({ min: FULL_MESH_NODES + 1, max: 20_000 }), (nodes) => {
        const durationMs = 3 * GOSSIP_MAX_MS;
        const each = published(nodes, durationMs);
        expect(each).toBeGreaterThanOrEqual(3);
        const bound = Math.max(
          (GOSSIP_PER_SECOND * durationMs) / 1_000,
          (nodes * durationMs) / GOSSIP_MAX_MS,
        );
        // Two digests of each node don't count. The first is published at once, and one more may
        // fall into the last interval.
        expect((each - 2) * nodes).toBeLessThanOrEqual(bound);
      }),
      { numRuns: 20 },
    );
  });

  it("is known to the node itself at once", () => {
    const digests = new Digests(A, "0.1.0");
    expect([digests.usage(A), digests.usageOf(A), digests.of(A)]).toEqual([null, null, null]);
    digests.measured(USAGE, 2, START);
    expect(digests.usage(A)).toEqual({ usage: USAGE, atMs: START });
    expect(digests.of(A)).toMatchObject({ tasks: 2, orchVersion: "0.1.0" });
  });
});

describe("the digest of another node", () => {
  it("is kept unless a newer one arrived before it", () => {
    const digests = new Digests(A, "0.1.0");
    digests.heard(B, digest(7, { tasks: 7 }), START);
    digests.heard(B, digest(6, { tasks: 6 }), START + 1_000);
    digests.heard(B, digest(7, { tasks: 8 }), START + 1_000);
    expect(digests.of(B)?.tasks).toBe(7);
    expect(digests.usage(B)?.atMs).toBe(START);
    digests.heard(B, digest(8, { tasks: 9 }), START + 2_000);
    expect(digests.of(B)?.tasks).toBe(9);
    expect(digests.usage(B)?.atMs).toBe(START + 2_000);
  });

  it("is accepted after a while if the clock of its node was set back", () => {
    const digests = new Digests(A, "0.1.0");
    digests.heard(B, digest(9_000_000), START);
    digests.heard(B, digest(1_000, { tasks: 3 }), START + DIGEST_LATE_MS);
    expect(digests.of(B)?.tasks).toBe(3);
  });

  it("is dropped when the member is removed", () => {
    const digests = new Digests(A, "0.1.0");
    digests.measured(USAGE, 0, START);
    digests.heard(B, digest(1), START);
    digests.due([{ id: A }, { id: B }], START);
    expect(digests.of(B)).not.toBeNull();
    digests.due([{ id: A }], START + 1.5 * GOSSIP_MIN_MS);
    expect(digests.of(B)).toBeNull();
    expect(digests.of(A)).not.toBeNull();
  });
});
