import { generateKeyPair } from "@libp2p/crypto/keys";
import { peerIdFromPrivateKey } from "@libp2p/peer-id";
import { multiaddr } from "@multiformats/multiaddr";
import { expect, test } from "vitest";
import { LIMITS } from "./network-limits.ts";
import { PathFinder } from "./path-finder.ts";

const OBSERVED = "/ip4/203.0.113.7/tcp/7400";

function unused(): never {
  throw new Error("Nothing is dialled here");
}

test.each([
  ["full member", [OBSERVED]],
  ["worker", []],
])("a %s says where it has reached this node, which learns %j", async (role, expected) => {
  const remotePeer = peerIdFromPrivateKey(await generateKeyPair("Ed25519"));
  let learned: readonly string[] = [];
  const finder = new PathFinder({
    limits: LIMITS,
    memory: { saved: { learned, worked: [] }, onChange: (found) => ({ learned } = found) },
    connections: unused,
    own: () => ["/ip4/10.0.0.1/tcp/7400"],
    advertised: [],
    log: unused,
    isWorker: () => role === "worker",
    open: unused,
    hasBulk: unused,
  });
  const remoteAddr = multiaddr("/ip4/198.51.100.2/tcp/50000");
  const connection = { direction: "inbound", remotePeer, remoteAddr } as const;
  finder.identified({ connection, observedAddr: multiaddr(OBSERVED), listenAddrs: [] });
  finder.close();
  expect(learned).toEqual(expected);
});
