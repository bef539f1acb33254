import { createPrivateKey, KeyObject } from "node:crypto";
// oxlint-disable-next-line import/no-unassigned-import -- x509 needs this polyfill loaded first
import "reflect-metadata";
import * as x509 from "@peculiar/x509";
import { expect, test } from "vitest";
import { checkOwn } from "./own.ts";
import { newKey, keyPem } from "./pem.ts";
import { newLeaf, newRoot } from "./signing.ts";

const NOW = Date.UTC(2030, 0, 10);
const DAY = 86_400_000;
const root = await newRoot(NOW);
const leaf = await newLeaf(root, "*.shop.example", NOW);

async function selfSigned(names: readonly string[], modulusLength = 2048, hash = "SHA-256") {
  const publicExponent = new Uint8Array([1, 0, 1]);
  const algorithm = { name: "RSASSA-PKCS1-v1_5", hash, modulusLength, publicExponent };
  const keys = await crypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
  const entries = names.map((value) => ({ type: "dns" as const, value }));
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: "CN=shop.example",
    keys,
    notBefore: new Date(NOW),
    notAfter: new Date(NOW + DAY),
    extensions: names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(entries)],
  });
  return { key: keyPem(KeyObject.from(keys.privateKey)), chain: certificate.toString("pem") };
}

test("one untidy file with everything in it becomes a canonical pair", async () => {
  const stranger = await newRoot(NOW);
  const key = createPrivateKey(leaf.key).export({ type: "sec1", format: "pem" });
  const parts = [root.chain, "Bag Attributes\n", key, stranger.chain, leaf.chain, root.chain];
  const file = `\uFEFF${parts.join("\n").replaceAll("\n", "\r\n  ")}`;
  expect(checkOwn({ chain: file, key: file }, NOW)).toEqual({
    name: "*.shop.example",
    pair: { key: leaf.key, chain: leaf.chain + root.chain },
  });
});

test("the name is the first one that is a domain, in lower case", async () => {
  const pair = await selfSigned(["a b", "x, DNS:bank.example", "Shop.Example", "b.example"]);
  expect(checkOwn(pair, NOW).name).toBe("shop.example");
});

function locked(type: "pkcs8" | "sec1"): string {
  const options = { type, format: "pem", cipher: "aes-256-cbc", passphrase: "secret" } as const;
  return createPrivateKey(leaf.key).export(options);
}

const many = Array.from({ length: 500 }, (_, n) => `${"a".repeat(50)}${n}.example`);

test.each([
  ["certificate is not in PEM", { ...leaf, chain: "0\u0082\u0001" }],
  ["not a private key in PEM", { ...leaf, key: leaf.chain }],
  ["in place of the key", { chain: leaf.key, key: leaf.chain }],
  ["certificate is damaged", { ...leaf, chain: leaf.chain.replace(/\n.*\n/, "\n") }],
  ["key is damaged", { ...leaf, key: leaf.key.replace(/\n.*\n/, "\n") }],
  ["has a passphrase", { ...leaf, key: locked("pkcs8") }],
  ["has a passphrase", { ...leaf, key: locked("sec1") }],
  ["does not fit", { ...leaf, key: newKey() }],
  ["expired at 2029-12-30", await newLeaf(root, "a.example", NOW - 100 * DAY)],
  ["not valid before 2030-01-11", await newLeaf(root, "a.example", NOW + 2 * DAY)],
  ["no DNS name", await selfSigned([])],
  ["only 1024 bits", await selfSigned(["a.example"], 1024)],
  ["more than 28672 characters", await selfSigned(many)],
])("refuses with: %s", (message, given) => {
  expect(() => checkOwn(given, NOW)).toThrow(message);
});
