import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";
import { MAX_PEM_CHARACTERS } from "../../../../contract/ingress.ts";
import { fault, messageOf, OrchError } from "../../../../lib/errors.ts";
import { isoTime } from "../../../../lib/time.ts";
import type { KeyPair } from "./kinds.ts";
import { blocksOf, factsOf, keyPem } from "./pem.ts";

/** An issuer's clock may be ahead of this one, so a certificate is accepted this much too early. */
const CLOCK_SLACK_MS = 5 * 60_000;
const MIN_RSA_BITS = 2048;
const CURVES: ReadonlySet<string> = new Set(["prime256v1", "secp384r1", "secp521r1"]);

/**
 * Checks a user's certificate and key, and returns them in canonical PEM with the first DNS name.
 * Throws OrchError `invalid`.
 */
export function checkOwn(given: KeyPair, nowMs: number): { name: string; pair: KeyPair } {
  const pair = canonicalPair(given);
  const { names, fromMs, untilMs } = factsOf(pair);
  const [name] = names;
  if (name === undefined)
    throw invalid(
      "The certificate has no DNS name",
      "Browsers ignore the common name. Get a certificate with the domain as a subject alternative name.",
    );
  const clockHint = `The node's date is ${isoTime(nowMs)}.`;
  if (untilMs <= nowMs)
    throw invalid(
      `The certificate for ${name} expired at ${isoTime(untilMs)}`,
      `Get a new one. ${clockHint}`,
    );
  if (fromMs > nowMs + CLOCK_SLACK_MS)
    throw invalid(
      `The certificate for ${name} is not valid before ${isoTime(fromMs)}`,
      `Add it then. ${clockHint}`,
    );
  return { name, pair };
}

/** Exports a pair anew, in the form and order that HAProxy takes. Throws OrchError `invalid`. */
export function canonicalPair(given: KeyPair): KeyPair {
  const certificates = readCertificates(given);
  const key = readKey(given.key);
  const [leaf] = certificates
    .filter((each) => each.checkPrivateKey(key))
    .toSorted((a, b) => b.validToDate.getTime() - a.validToDate.getTime());
  if (leaf === undefined)
    throw invalid(
      "The key does not fit the certificate",
      "Give the key with which this certificate was requested.",
    );
  const pair = { key: keyPem(key), chain: chainOf(leaf, certificates).join("") };
  if (pair.key.length + pair.chain.length > MAX_PEM_CHARACTERS)
    throw invalid(
      `The key and its certificates have more than ${MAX_PEM_CHARACTERS} characters`,
      "Leave out the root certificate, or use a certificate with fewer names.",
    );
  checkStrength(key, pair);
  return pair;
}

function readCertificates({ chain, key }: KeyPair): readonly X509Certificate[] {
  const blocks = blocksOf(chain, "CERTIFICATE");
  if (blocks.length === 0 && blocksOf(key, "CERTIFICATE").length > 0)
    throw invalid(
      "The certificate was given in place of the key",
      "Give the certificate first, and then the key.",
    );
  if (blocks.length === 0)
    throw invalid(
      "The certificate is not in PEM format",
      'It must have a line "-----BEGIN CERTIFICATE-----". `openssl x509 -inform der` and `openssl pkcs12 -nodes` convert other formats.',
    );
  try {
    return blocks.map((block) => new X509Certificate(block));
  } catch {
    throw invalid("A certificate is damaged", "Check that the file was copied completely.");
  }
}

function readKey(text: string): KeyObject {
  const [block] = blocksOf(text, "PRIVATE KEY");
  if (block === undefined)
    throw invalid(
      "The key is not a private key in PEM format",
      'It must have a line such as "-----BEGIN PRIVATE KEY-----". `openssl pkey -inform der` converts the binary format.',
    );
  if (/BEGIN ENCRYPTED|4,ENCRYPTED/.test(block))
    throw invalid(
      "The key has a passphrase",
      "Remove it with `openssl pkey -in KEY -out NEW_KEY`. orch seals the key itself.",
    );
  try {
    return createPrivateKey(block);
  } catch {
    throw invalid("The key is damaged", "Check that the file was copied completely.");
  }
}

/** The leaf, followed by its issuers from the nearest on. Other certificates are left out. */
function chainOf(leaf: X509Certificate, all: readonly X509Certificate[]): readonly string[] {
  const chain = new Map([[leaf.fingerprint256, leaf]]);
  // The loop also visits the certificates that it adds.
  for (const child of chain.values())
    for (const each of all) if (child.checkIssued(each)) chain.set(each.fingerprint256, each);
  return [...chain.values()].map((each) => each.toString());
}

/** Debian's OpenSSL, which HAProxy uses, has security level 2. */
function checkStrength(key: KeyObject, pair: KeyPair): void {
  const hint = `Get a certificate that is signed with SHA-256 or better, for an RSA key of at least ${MIN_RSA_BITS} bits or an ECDSA key with P-256 or P-384.`;
  const { modulusLength = 0, namedCurve = "" } = key.asymmetricKeyDetails ?? {};
  if (key.asymmetricKeyType !== "rsa" && !CURVES.has(namedCurve))
    throw invalid(`Browsers accept no ${namedCurve || key.asymmetricKeyType} key`, hint);
  if (key.asymmetricKeyType === "rsa" && modulusLength < MIN_RSA_BITS)
    throw invalid(`The RSA key has only ${modulusLength} bits`, hint);
  try {
    createSecureContext({ key: pair.key, cert: pair.chain, ciphers: "DEFAULT:@SECLEVEL=2" });
  } catch (error) {
    throw invalid(`OpenSSL refuses the certificate: ${messageOf(error).split("::").pop()}`, hint);
  }
}

function invalid(message: string, hint: string): OrchError {
  return new OrchError(fault("invalid", message, hint));
}
