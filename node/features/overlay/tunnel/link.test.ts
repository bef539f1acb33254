import { expect, test } from "vitest";
import { peerAt } from "../../../../test/fixtures/peer-rows.ts";
import { Link, TICK_MS, tickLinks } from "./link.ts";

/** Watched links in virtual time. All of them have answered. */
class Bench {
  readonly link = new Link(peerAt(0));
  readonly links: readonly Link[];
  nowMs = 0;
  probes = 0;

  constructor(others: number) {
    this.links = [
      this.link,
      ...Array.from({ length: others }, (_, at) => new Link(peerAt(at + 1))),
    ];
    for (const link of this.links) link.isWatched = true;
    this.pass(5_000, []);
  }

  pass(ms: number, dead: readonly Link[] = [this.link]): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; this.nowMs += TICK_MS) {
      for (const link of tickLinks(this.links, this.nowMs, () => {})) {
        this.probes += 1;
        if (!dead.includes(link)) link.answered(this.nowMs);
      }
    }
  }
}

test("a dead machine is silent after about a second, and is never reported", () => {
  const bench = new Bench(2);
  bench.pass(900);
  expect(bench.link.isSilent).toBe(false);
  bench.pass(400);
  expect(bench.link.isSilent).toBe(true);
  bench.pass(10_000);
  bench.link.update(peerAt(0, { isDown: true }), null);
  bench.pass(60_000);
  expect(bench.link.isUnreachable).toBe(false);
});

test.each([0, 100, 200, 300, 400])("a fault %i ms after a probe is found within 1.4 s", (ms) => {
  const bench = new Bench(0);
  expect(bench.probes).toBe(10);
  bench.pass(ms, []);
  bench.pass(900);
  expect(bench.link.isSilent).toBe(false);
  bench.pass(500);
  expect(bench.link.isSilent).toBe(true);
});

test("a link is steady only while it answers on a direct path with a known session", () => {
  const bench = new Bench(0);
  const { link } = bench;
  expect(link.isSteady).toBe(false);
  link.observe({ endpoint: "a", subnets: [], handshakeSeconds: 1 }, bench.nowMs);
  expect(link.isSteady).toBe(true);
  link.update(link.row, peerAt(1).node);
  expect(link.isSteady).toBe(false);
  link.update(link.row, null);
  bench.pass(2_000);
  expect(link.isSteady).toBe(false);
});

test.each([2_000, 6_000, 11_000])("a node that is back after %i ms gets time to answer", (ms) => {
  const bench = new Bench(1);
  bench.pass(ms);
  bench.link.foundOutside("b");
  expect(bench.link.dial(["a", "b"], bench.nowMs, 0)).toBe("b");
  bench.pass(3_500);
  expect(bench.link.isUnreachable).toBe(false);
  bench.pass(1_000);
  expect(bench.link.isUnreachable).toBe(true);
});

test("a node that was cut off itself reports nobody", () => {
  const bench = new Bench(2);
  bench.pass(60_000, bench.links);
  bench.pass(5_000);
  expect(bench.links.filter((link) => link.isUnreachable)).toEqual([]);
});

test("a path that fails whenever it is used costs few reports", () => {
  const bench = new Bench(1);
  const { link } = bench;
  let changes = 0;
  for (let second = 1; second < 1_800; second++) {
    const via = link.isUnreachable ? peerAt(1).node : null;
    if (via !== link.via) changes += 1;
    link.update(link.row, via);
    link.observe({ endpoint: null, subnets: [], handshakeSeconds: second }, bench.nowMs);
    bench.pass(1_000, via === null ? [link] : []);
  }
  expect(changes).toBeGreaterThan(2);
  expect(changes).toBeLessThan(15);
});

test("with 500 peers the probes are limited, and only the dead one is silent", () => {
  const bench = new Bench(499);
  bench.pass(5_000);
  expect(bench.probes).toBeLessThanOrEqual(1_500);
  expect(bench.links.filter((link) => link.isSilent)).toEqual([bench.link]);
});

test("a session that works is left alone, and its endpoint is tried first when it fails", () => {
  const bench = new Bench(0);
  const { link } = bench;
  link.observe({ endpoint: "learned", subnets: [], handshakeSeconds: 1 }, bench.nowMs);
  link.update(peerAt(0, { addresses: ["/ip4/1.2.3.4/tcp/1"] }), null);
  expect(link.needsNewSession(bench.nowMs)).toBe(false);
  bench.pass(2_000);
  expect(link.needsNewSession(bench.nowMs)).toBe(true);
  const tried = Array.from({ length: 4 }, () => link.dial(["a", "b"], bench.nowMs, 0));
  expect(tried).toEqual(["learned", "a", "b", "learned"]);
});

test("a small cluster also notices soon that an unused tunnel fails", () => {
  const bench = new Bench(1);
  bench.link.isWatched = false;
  bench.pass(3_200);
  expect(bench.link.isSilent).toBe(true);
});

test("a session moves to a private network, but not again and again if that fails", () => {
  const bench = new Bench(0);
  const { link } = bench;
  const moves: (string | null)[] = [];
  for (let second = 1; second < 1_000; second++) {
    link.observe({ endpoint: "203.0.113.1:7400", subnets: [], handshakeSeconds: 1 }, bench.nowMs);
    if (link.needsSearch(bench.nowMs)) link.searched("10.0.0.1:7400", bench.nowMs);
    if (link.needsNewSession(bench.nowMs)) moves.push(link.dial(["a"], bench.nowMs, 0));
    bench.pass(1_000, []);
  }
  expect(moves).toEqual(["10.0.0.1:7400", "10.0.0.1:7400"]);
});

test.each([
  ["203.0.113.1:7400", 10],
  ["10.0.0.1:7400", 0],
  ["[fd00::1]:7400", 0],
])("a session at %s costs %i searches for a private path in 1,000 s", (endpoint, expected) => {
  const bench = new Bench(0);
  const { link } = bench;
  let searches = 0;
  for (let second = 1; second < 1_000; second++) {
    link.observe({ endpoint, subnets: [], handshakeSeconds: 1 }, bench.nowMs);
    if (link.needsSearch(bench.nowMs)) {
      searches += 1;
      link.searched(null, bench.nowMs);
    }
    bench.pass(1_000, []);
  }
  expect([searches, link.needsNewSession(bench.nowMs)]).toEqual([expected, false]);
});

test.each([
  ["answers at its second turn", 2, false],
  ["never answers", Infinity, true],
])("a new peer with three addresses, whose public one %s", (_, turns, isReported) => {
  const link = new Link(peerAt(0));
  let [tries, wasReported] = [0, false];
  for (let nowMs = 0; nowMs < 15_000; nowMs += TICK_MS) {
    if (tickLinks([link], nowMs, () => {}).length > 0 && tries >= turns) link.answered(nowMs);
    link.foundOutside("public");
    if (link.needsNewSession(nowMs) && link.dial(["a", "b", "public"], nowMs, 1) === "public")
      tries += 1;
    wasReported ||= link.isUnreachable;
  }
  expect(wasReported).toBe(isReported);
});
