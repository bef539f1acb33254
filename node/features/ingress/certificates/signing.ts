import { createPrivateKey, createPublicKey, type KeyObject, randomBytes } from "node:crypto";
import { isIP } from "node:net";
// oxlint-disable-next-line import/no-unassigned-import -- x509 needs this polyfill loaded first
import "reflect-metadata";
import * as x509 from "@peculiar/x509";
import type { KeyPair } from "./kinds.ts";
import { newKey } from "./pem.ts";

/* Writes certificates and requests for them. The library is large, so load this with `import()`. */

const DAY_MS = 86_400_000;
const ROOT_MS = 3653 * DAY_MS;
const LEAF_MS = 90 * DAY_MS;
/** Clients whose clocks are behind by this much accept a new certificate too. */
const BACKDATE_MS = DAY_MS;
const MAX_COMMON_NAME = 64;
const ECDSA = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" } as const;

/** Creates an internal authority. Its name is unique, so that a client can trust several. */
export async function newRoot(nowMs: number, title = "internal authority"): Promise<KeyPair> {
  const key = newKey();
  const keys = await webKeys(key);
  const { keyCertSign, cRLSign } = x509.KeyUsageFlags;
  const root = await x509.X509CertificateGenerator.createSelfSigned({
    ...particulars(nowMs, ROOT_MS),
    name: [{ O: ["orch"] }, { CN: [`orch ${title} ${randomBytes(4).toString("hex")}`] }],
    keys,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(keyCertSign | cRLSign, true),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return { key, chain: `${root.toString("pem")}\n` };
}

/** Issues a certificate for a domain, a wildcard or an IP address, with a new key. */
export async function newLeaf(root: KeyPair, domain: string, nowMs: number): Promise<KeyPair> {
  const key = newKey();
  const publicKey = createPublicKey(key);
  return { key, chain: await certify(root, { publicKey, names: [domain] }, nowMs) };
}

interface Applicant {
  readonly publicKey: KeyObject;
  /** Domains, wildcards or IP addresses. The first is also the common name. */
  readonly names: readonly [string, ...string[]];
}

/** Issues a server's certificate for a key that stays with its owner. Returns it in PEM. */
export async function certify(
  root: KeyPair,
  applicant: Applicant,
  nowMs: number,
  validForMs: number = LEAF_MS - BACKDATE_MS,
): Promise<string> {
  const [domain] = applicant.names;
  const [publicKey, signer] = await Promise.all([
    webPublicKey(applicant.publicKey),
    webKeys(root.key),
  ]);
  const leaf = await x509.X509CertificateGenerator.create({
    ...particulars(nowMs, BACKDATE_MS + validForMs),
    subject: [{ O: ["orch"] }, ...(domain.length > MAX_COMMON_NAME ? [] : [{ CN: [domain] }])],
    issuer: new x509.X509Certificate(root.chain).subjectName,
    publicKey,
    signingKey: signer.privateKey,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
      new x509.SubjectAlternativeNameExtension(
        applicant.names.map((value): x509.JsonGeneralName => ({
          type: isIP(value) ? "ip" : "dns",
          value,
        })),
      ),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(signer.publicKey),
    ],
  });
  return `${leaf.toString("pem")}\n`;
}

/** The request for a certificate, as ACME takes it: DER in base64url. */
export async function signingRequest(key: string, domain: string): Promise<string> {
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    name: domain.length > MAX_COMMON_NAME ? [] : [{ CN: [domain] }],
    keys: await webKeys(key),
    signingAlgorithm: ECDSA,
    extensions: [new x509.SubjectAlternativeNameExtension([{ type: "dns", value: domain }])],
  });
  return Buffer.from(request.rawData).toString("base64url");
}

/** How ARI (RFC 9773) names a certificate. Null if it does not name its issuer's key. */
export function renewalId({ chain }: KeyPair): string | null {
  const [leaf] = x509.PemConverter.decode(chain).map((der) => new x509.X509Certificate(der));
  const keyId = leaf?.getExtension(x509.AuthorityKeyIdentifierExtension)?.keyId;
  if (leaf === undefined || keyId === undefined) return null;
  // DER puts a zero before a positive number whose first bit is set.
  const serial = leaf.serialNumber.replace(/^(?=[89a-f])/i, "00");
  return [keyId, serial].map((hex) => Buffer.from(hex, "hex").toString("base64url")).join(".");
}

function particulars(
  nowMs: number,
  lifetimeMs: number,
): { serialNumber: string; notBefore: Date; notAfter: Date; signingAlgorithm: typeof ECDSA } {
  return {
    serialNumber: `4${randomBytes(16).toString("hex").slice(1)}`,
    notBefore: new Date(nowMs - BACKDATE_MS),
    notAfter: new Date(nowMs - BACKDATE_MS + lifetimeMs),
    signingAlgorithm: ECDSA,
  };
}

async function webKeys(key: string): Promise<CryptoKeyPair> {
  const secret = createPrivateKey(key).export({ type: "pkcs8", format: "der" });
  return {
    privateKey: await crypto.subtle.importKey("pkcs8", secret, ECDSA, false, ["sign"]),
    publicKey: await webPublicKey(createPublicKey(key)),
  };
}

function webPublicKey(key: KeyObject): Promise<CryptoKey> {
  const open = key.export({ type: "spki", format: "der" });
  return crypto.subtle.importKey("spki", open, ECDSA, true, ["verify"]);
}
