import * as fc from "fast-check";
import { expect, test } from "vitest";
import { PEER_RANGE, peerAt } from "../../../../test/fixtures/peer-rows.ts";
import { chooseRelays, endpointsOf, hostsOf, isUsable, listenersOf, otherPeers } from "./paths.ts";

test("both ends choose the same relay, and reach it directly", async () => {
  const unreachable = fc.array(
    fc.nat(5).map((at) => peerAt(at).node),
    { maxLength: 2 },
  );
  const facts = fc.array(fc.record({ unreachable, isDown: fc.boolean() }), { maxLength: 6 });
  let relayed = 0;
  await fc.assert(
    fc.property(facts, (all) => {
      const rows = all.map((each, at) => peerAt(at, each));
      for (const { node } of rows) {
        for (const [other, relay] of chooseRelays(node, rows, PEER_RANGE)) {
          relayed += 1;
          expect(chooseRelays(other, rows.toReversed(), PEER_RANGE).get(node)).toBe(relay);
          expect(chooseRelays(relay, rows, PEER_RANGE).has(node)).toBe(false);
        }
      }
    }),
  );
  expect(relayed).toBeGreaterThan(0);
});

test("a relay that is down is replaced", () => {
  const own = peerAt(3, { unreachable: [peerAt(2).node] });
  const rows = [peerAt(0, { isDown: true }), peerAt(1), peerAt(2), own];
  expect([...chooseRelays(own.node, rows, PEER_RANGE)]).toEqual([["n2", "n1"]]);
});

test("only addresses of other machines outside the overlay become endpoints", () => {
  const hosts = "127.0.0.1 0.0.0.0 10.65.0.2 172.17.0.1 ::1 fe80::1 --help 1.2.3.4 fd00::2";
  const found = hostsOf(hosts.split(" ").map((host) => `/dns/${host}/tcp/1`));
  const usable = found.filter((host) => isUsable(host, PEER_RANGE, new Set(["172.17.0.1"])));
  expect(usable).toEqual(["1.2.3.4", "fd00::2"]);
});

test("a forwarded port is tried before the node's own", () => {
  const listeners = listenersOf(["/ip4/203.0.113.1/tcp/17400", "/ip6/fd00::1/tcp/7400"]);
  const expected = ["203.0.113.1:17400", "203.0.113.1:7400", "[fd00::1]:7400"];
  expect(endpointsOf(listeners, 7400)).toEqual(expected);
});

test("a key counts once", () => {
  const [own, other] = [peerAt(0), peerAt(1)];
  const copies = [
    peerAt(2, { publicKey: own.publicKey }),
    peerAt(3, { publicKey: other.publicKey, isDown: true }),
  ];
  expect(otherPeers(own.node, [own, other, ...copies])).toEqual([other]);
});

test("a worker is never a relay, and cannot take the key of a full member", () => {
  const [own, far] = [peerAt(1, { unreachable: [peerAt(2).node] }), peerAt(2, { isDown: true })];
  const worker = peerAt(0, { workerTopics: [], publicKey: far.publicKey });
  const relayWith = (...others: (typeof own)[]) =>
    chooseRelays(own.node, [own, far, ...others], PEER_RANGE).get(far.node);
  expect([relayWith(worker), relayWith(worker, peerAt(3))]).toEqual([undefined, "n3"]);
  expect(otherPeers(own.node, [own, far, worker])).toEqual([far]);
});
