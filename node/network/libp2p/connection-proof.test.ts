import { randomBytes } from "node:crypto";
import { generateKeyPair } from "@libp2p/crypto/keys";
import type { PrivateKey } from "@libp2p/interface";
import * as fc from "fast-check";
import { beforeAll, describe, expect, test } from "vitest";
import { CLUSTER_SECRETS, TOKEN, WORKER_SECRETS } from "../../../test/fixtures/secrets.ts";
import {
  type Credentials,
  type Verifier,
  verify,
  type ProofContext,
  prove,
} from "./connection-proof.ts";
import { publicKeyOf } from "./derived-keys.ts";
import { nodeIdOf } from "./identity.ts";
import { workerTokenOf } from "./token.ts";

const RENEWED = { ...CLUSTER_SECRETS, joinSecret: randomBytes(32) };
const NON_MEMBER = {
  ...CLUSTER_SECRETS,
  joinSecret: randomBytes(32),
  memberSecret: randomBytes(32),
};

let key: PrivateKey;
let other: PrivateKey;
let context: ProofContext;

beforeAll(async () => {
  [key, other] = await Promise.all([generateKeyPair("Ed25519"), generateKeyPair("Ed25519")]);
  context = {
    by: "dialer",
    clusterId: CLUSTER_SECRETS.clusterId,
    dialer: nodeIdOf(key),
    dialerNonce: randomBytes(32),
    listener: nodeIdOf(other),
    listenerNonce: randomBytes(32),
  };
});

/** A verifier that has these secrets and does not know the dialling node. */
function judgeWith(credentials: Credentials, changes: Partial<Verifier> = {}): Verifier {
  return { credentials, isMember: () => false, isLost: false, ...changes };
}

test("the present join secret is enough", async () => {
  const joining = { ...CLUSTER_SECRETS, memberSecret: null };
  const proof = await prove(key, joining, context);
  expect(await verify(proof, context, judgeWith(CLUSTER_SECRETS))).toEqual({
    node: nodeIdOf(key),
    joinSecret: CLUSTER_SECRETS.joinSecret,
    hasMemberSecret: false,
  });
  expect(await verify(proof, context, judgeWith(RENEWED))).toBeNull();
  expect(await verify(proof, context, judgeWith(RENEWED, { isLost: true }))).toBeNull();
});

test("a member with an old join secret is recognised by its key, and nobody else can use its name", async () => {
  const proof = await prove(key, CLUSTER_SECRETS, context);
  const isMember = (node: string): boolean => node === nodeIdOf(key);
  const proven = await verify(proof, context, judgeWith(RENEWED, { isMember }));
  expect(proven).toMatchObject({ joinSecret: null, hasMemberSecret: true });
  const forged = await prove(other, NON_MEMBER, context);
  expect(await verify(forged, context, judgeWith(CLUSTER_SECRETS, { isMember }))).toBeNull();
});

test("the member secret alone, which removed nodes still have, is accepted only by a lost node", async () => {
  const proof = await prove(key, CLUSTER_SECRETS, context);
  expect(await verify(proof, context, judgeWith(RENEWED))).toBeNull();
  const lost = judgeWith(RENEWED, { isLost: true });
  expect(await verify(proof, context, lost)).toMatchObject({ hasMemberSecret: true });
});

describe("a worker", () => {
  test("is recognised only by its key, and proves no secret", async () => {
    const proof = await prove(key, WORKER_SECRETS, context);
    for (const credentials of [CLUSTER_SECRETS, WORKER_SECRETS]) {
      expect(await verify(proof, context, judgeWith(credentials, { isLost: true }))).toBeNull();
      const proven = await verify(proof, context, judgeWith(credentials, { isMember: () => true }));
      expect(proven).toEqual({ node: nodeIdOf(key), joinSecret: null, hasMemberSecret: false });
    }
  });

  test("recognises an unknown full member only while it is lost, and only by the present key", async () => {
    const proof = await prove(key, CLUSTER_SECRETS, context);
    expect(await verify(proof, context, judgeWith(WORKER_SECRETS))).toBeNull();
    const lost = judgeWith(WORKER_SECRETS, { isLost: true });
    expect(await verify(proof, context, lost)).toMatchObject({ hasMemberSecret: true });
    expect(await verify(proof, { ...context, listenerNonce: randomBytes(32) }, lost)).toBeNull();
    expect(await verify(await prove(key, NON_MEMBER, context), context, lost)).toBeNull();
  });

  test("gets nowhere with its public key or an empty text as a secret", async () => {
    for (const secret of [publicKeyOf("member", CLUSTER_SECRETS.memberSecret), new Uint8Array()]) {
      const forged = { ...CLUSTER_SECRETS, joinSecret: secret, memberSecret: secret };
      const proof = await prove(key, forged, context);
      for (const credentials of [CLUSTER_SECRETS, WORKER_SECRETS])
        expect(await verify(proof, context, judgeWith(credentials, { isLost: true }))).toBeNull();
    }
  });

  test("takes no bytes for a proof", async () => {
    const bytes = fc.oneof(fc.uint8Array(), fc.uint8Array({ minLength: 64, maxLength: 64 }));
    const proofs = fc.record({ join: bytes, member: bytes, full: bytes, identity: bytes });
    const trusting = judgeWith(WORKER_SECRETS, { isMember: () => true, isLost: true });
    await fc.assert(
      fc.property(proofs, async (proof) => {
        expect(await verify(proof, context, trusting)).toBeNull();
      }),
    );
  });
});

describe("the token for workers", () => {
  const { secret: joinSecret, joinKey } = workerTokenOf(TOKEN);
  const joiner = { ...CLUSTER_SECRETS, joinSecret, joinKey, memberSecret: null };

  test("admits as a worker only, until the join secret is replaced", async () => {
    const proof = await prove(key, joiner, context);
    const proven = await verify(proof, context, judgeWith(CLUSTER_SECRETS));
    expect(proven).toMatchObject({ joinsAsWorker: true, hasMemberSecret: false });
    expect(await verify(proof, context, judgeWith(RENEWED))).toBeNull();
  });

  test("does not let its holder answer for the cluster", async () => {
    const answering = { ...context, by: "listener" } as const;
    const to = {
      node: nodeIdOf(key),
      joinSecret,
      joinsAsWorker: true,
      hasMemberSecret: false,
    } as const;
    const real = await prove(other, CLUSTER_SECRETS, answering, to);
    expect(await verify(real, answering, judgeWith(joiner))).not.toBeNull();
    for (const asked of [to, undefined]) {
      const forged = await prove(other, joiner, answering, asked);
      for (const dialer of [joiner, CLUSTER_SECRETS])
        expect(await verify(forged, answering, judgeWith(dialer))).toBeNull();
    }
  });
});

describe("a proof is refused", () => {
  const changes: readonly (readonly [string, () => Partial<ProofContext>])[] = [
    ["on another connection", () => ({ listenerNonce: randomBytes(32) })],
    ["when it is sent back to its maker", () => ({ by: "listener" })],
    ["to say that the other end was removed", () => ({ by: "remover" })],
    ["for another node", () => ({ dialer: nodeIdOf(other) })],
    ["at another node", () => ({ listener: nodeIdOf(key) })],
    ["in another cluster", () => ({ clusterId: "another" })],
  ];
  test.each(changes)("%s", async (_, change) => {
    const proof = await prove(key, CLUSTER_SECRETS, context);
    const trusting = judgeWith(CLUSTER_SECRETS, { isMember: () => true, isLost: true });
    expect(await verify(proof, context, trusting)).not.toBeNull();
    expect(await verify(proof, { ...context, ...change() }, trusting)).toBeNull();
  });

  test("when it is random bytes", async () => {
    const trusting = judgeWith(CLUSTER_SECRETS, { isMember: () => true, isLost: true });
    const garbage = { join: randomBytes(32), member: randomBytes(3), identity: randomBytes(64) };
    expect(await verify(garbage, context, trusting)).toBeNull();
    const nobody = { ...context, dialer: context.listener };
    expect(await verify({ ...garbage, identity: new Uint8Array() }, nobody, trusting)).toBeNull();
  });
});
