import { createPublicKey } from "node:crypto";
import { afterEach, beforeEach, expect, test } from "vitest";
import { noManager } from "../../ask-manager.ts";
import type { KeyPair } from "../ingress/certificates/kinds.ts";
import { certify, newRoot } from "../ingress/certificates/signing.ts";
import type { ApiAuthority } from "./authority.ts";
import { NodeCertificate } from "./certificate.ts";

const HOUR_MS = 3_600_000;
const node = { dateMs: 0, isWorker: false };
/** Null while no manager answers. */
let root: KeyPair | null;
let certificate: NodeCertificate;

const certificates: ApiAuthority["certificates"] = async (application) => {
  if (root === null) throw noManager();
  if (application === null) return { root: root.chain, leaf: null };
  const applicant = { publicKey: createPublicKey(application.publicKey), names: ["a"] } as const;
  return { root: root.chain, leaf: await certify(root, applicant, node.dateMs, 24 * HOUR_MS) };
};

beforeEach(async () => {
  Object.assign(node, { dateMs: Date.UTC(2030, 0), isWorker: false });
  root = await newRoot(node.dateMs);
  const parts = {
    authority: { certificates },
    local: { node },
    dateMs: () => node.dateMs,
    names: () => [],
  };
  certificate = new NodeCertificate(parts);
});

afterEach(() => certificate.stop());

test("a certificate stays for an hour, and is then renewed with another key", async () => {
  const first = await certificate.current();
  node.dateMs += HOUR_MS - 1_000;
  expect(await certificate.current()).toBe(first);
  node.dateMs += 1_000;
  await expect
    .poll(async () => (await certificate.current()).key, { timeout: 30_000 })
    .not.toBe(first.key);
});

test("without a manager it is used until it expires, and is renewed when one is back", async () => {
  const [first, before] = [await certificate.current(), root];
  root = null;
  node.dateMs += 23.9 * HOUR_MS;
  expect(await certificate.current()).toBe(first);
  node.dateMs += 0.1 * HOUR_MS;
  await expect(certificate.current()).rejects.toMatchObject({ fault: { code: "no-manager" } });
  root = before;
  expect((await certificate.current()).chain).not.toBe(first.chain);
});

test("the next connection after a new CA gets a certificate of that CA", async () => {
  await certificate.current();
  root = await newRoot(node.dateMs);
  expect((await certificate.current()).chain).toContain(root.chain);
});

test("a node that has become a worker forgets its certificate", async () => {
  await certificate.current();
  node.isWorker = true;
  await expect(certificate.current()).rejects.toMatchObject({ fault: { code: "no-manager" } });
});
