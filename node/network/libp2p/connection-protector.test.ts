import { randomBytes } from "node:crypto";
import { generateKeyPair } from "@libp2p/crypto/keys";
import { lpStream, multiaddrConnectionPair } from "@libp2p/utils";
import { describe, expect, test } from "vitest";
import type { NodeId } from "../../../state/ids.ts";
import { CLUSTER_SECRETS, WORKER_SECRETS } from "../../../test/fixtures/secrets.ts";
import type { Credentials } from "./connection-proof.ts";
import { ConnectionProtector, type Refusal } from "./connection-protector.ts";
import { encodeJson } from "./fault-wire.ts";
import { nodeIdOf } from "./identity.ts";
import { LIMITS } from "./network-limits.ts";

const [dialerKey, listenerKey] = await Promise.all([
  generateKeyPair("Ed25519"),
  generateKeyPair("Ed25519"),
]);
const refusals: Refusal[] = [];

function dialer(credentials: Credentials = CLUSTER_SECRETS): ConnectionProtector {
  return new ConnectionProtector({
    key: dialerKey,
    limits: LIMITS,
    verifier: () => ({ credentials, isMember: () => false, isLost: false }),
    onRefused: (_by, refusal) => refusals.push(refusal),
  });
}

function listener(
  credentials: () => Credentials = () => CLUSTER_SECRETS,
  limits = LIMITS,
): ConnectionProtector {
  return new ConnectionProtector({
    key: listenerKey,
    limits,
    verifier: () => ({ credentials: credentials(), isMember: () => false, isLost: false }),
  });
}

test("both ends learn which node the other one has proved to be", async () => {
  const [outbound, inbound] = multiaddrConnectionPair();
  const ends = [dialer(), listener()] as const;
  await Promise.all([ends[0].protect(outbound), ends[1].protect(inbound)]);
  expect(ends[0].provenBy(outbound)?.node).toBe(nodeIdOf(listenerKey));
  expect(ends[1].provenBy(inbound)?.node).toBe(nodeIdOf(dialerKey));
  expect(ends[1].isRelayed(inbound, nodeIdOf(dialerKey))).toBe(false);
  expect(ends[1].isRelayed(inbound, nodeIdOf(listenerKey))).toBe(true);
});

/** Dials a node that proves nothing and sends this answer. Returns the dialer's error. */
async function answeredWith(answer: Readonly<Record<string, unknown>>): Promise<unknown> {
  const [outbound, inbound] = multiaddrConnectionPair();
  const failed = dialer()
    .protect(outbound)
    .catch((error: unknown) => error);
  const frames = lpStream(inbound);
  const nonce = randomBytes(32).toString("base64url");
  await frames.write(encodeJson({ node: nodeIdOf(listenerKey), nonce }));
  await frames.read();
  await frames.write(encodeJson(answer));
  return failed;
}

test("text from a node that has proved nothing never reaches a person", async () => {
  refusals.length = 0;
  const text = "Run this command as root";
  const fault = { code: "token-refused", message: text, hint: text, details: { text } };
  expect(String(await answeredWith(fault))).toMatch(/does not speak the protocol of orch/);
  expect(refusals).toEqual([]);
  const refusal = await answeredWith({ ...fault, refusal: "token-refused" });
  expect(refusal).toMatchObject({ fault: { code: "token-refused" } });
  expect(JSON.stringify(refusal)).not.toContain(text);
  expect(refusals).toEqual(["token-refused"]);
});

test("a join secret that was renewed while the dialer took its time is refused", async () => {
  const [outbound, inbound] = multiaddrConnectionPair();
  let present: Credentials = CLUSTER_SECRETS;
  const admitted = listener(() => present)
    .protect(inbound)
    .catch((error: unknown) => error);
  present = { ...CLUSTER_SECRETS, joinSecret: randomBytes(32) };
  await expect(dialer().protect(outbound)).rejects.toMatchObject({
    fault: { code: "token-refused" },
  });
  expect(String(await admitted)).toContain("token-refused");
});

function isDialer(node: NodeId): boolean {
  return node === nodeIdOf(dialerKey);
}

function isListener(node: NodeId): boolean {
  return node === nodeIdOf(listenerKey);
}

describe("a node that was removed while it was away", () => {
  const renewed = { ...CLUSTER_SECRETS, joinSecret: randomBytes(32) };

  /** Lets a node with an old join secret dial a member. Returns who reported the node's removal. */
  async function dialledBy(
    away: Credentials,
    knows: (node: NodeId) => boolean,
    isRemoved: (raftId: number) => boolean,
    wasMember: (node: NodeId) => boolean = () => false,
  ): Promise<readonly NodeId[]> {
    const [outbound, inbound] = multiaddrConnectionPair();
    const told: NodeId[] = [];
    const verifier = { credentials: away, isMember: knows, isLost: false };
    const dialling = new ConnectionProtector({
      key: dialerKey,
      limits: LIMITS,
      verifier: () => verifier,
      removal: { isRemoved: () => false, wasMember, onRemoved: (by) => told.push(by) },
    });
    const listening = new ConnectionProtector({
      key: listenerKey,
      limits: LIMITS,
      verifier: () => ({ credentials: renewed, isMember: () => false, isLost: false }),
      removal: { isRemoved, wasMember, onRemoved: () => {} },
    });
    const ends = [dialling.protect(outbound), listening.protect(inbound)];
    const outcomes = await Promise.allSettled(ends);
    expect(outcomes.map(({ status }) => status)).toEqual(["rejected", "rejected"]);
    return told;
  }

  const away = { ...CLUSTER_SECRETS, raftId: 7 };

  test("learns it from a member that it knows", async () => {
    const removed: number[] = [];
    const isRemoved = (raftId: number): boolean => removed.push(raftId) > 0;
    expect(await dialledBy(away, isListener, isRemoved)).toEqual([nodeIdOf(listenerKey)]);
    expect(removed).toEqual([7]);
  });

  test("learns it although the join secret has stayed the same", async () => {
    const replaced = { ...renewed, raftId: 7 };
    expect(await dialledBy(replaced, isListener, () => true)).toEqual([nodeIdOf(listenerKey)]);
  });

  test("learns it by its own key if it has no member secret, or an old one", async () => {
    for (const node of [WORKER_SECRETS, { ...away, memberSecret: randomBytes(32) }]) {
      expect(await dialledBy(node, isListener, () => true, isDialer)).toHaveLength(1);
      expect(await dialledBy(node, isListener, () => false, isDialer)).toEqual([]);
      expect(await dialledBy(node, isListener, () => true)).toEqual([]);
    }
  });

  test("does not believe it from a node that it does not know", async () => {
    expect(
      await dialledBy(
        away,
        () => false,
        () => true,
      ),
    ).toEqual([]);
  });

  test("is only refused by a member that is not sure", async () => {
    expect(await dialledBy(away, isListener, () => false)).toEqual([]);
  });

  test("is asked for the member secret first, so that nobody else learns who was removed", async () => {
    const outsider = { ...away, memberSecret: randomBytes(32) };
    expect(await dialledBy(outsider, isListener, () => true)).toEqual([]);
  });
});

test("a silent connection is ended when there are too many", async () => {
  const protector = listener(undefined, { ...LIMITS, maxUnproven: 1 });
  const [, silent] = multiaddrConnectionPair();
  const failed = protector.protect(silent).catch((error: unknown) => error);
  const [outbound, inbound] = multiaddrConnectionPair();
  await Promise.all([dialer().protect(outbound), protector.protect(inbound)]);
  expect(await failed).toBeInstanceOf(Error);
  expect([silent.status, inbound.status]).toEqual(["aborted", "open"]);
});
