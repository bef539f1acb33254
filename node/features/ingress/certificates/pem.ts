import { generateKeyPairSync, type KeyObject, X509Certificate } from "node:crypto";
import { plain } from "../../../../lib/plain.ts";
import { isDomain, isWildcard } from "../../../../state/names.ts";

/** What a certificate says. */
export interface Facts {
  /** Its DNS names in lower case, wildcards too. */
  readonly names: readonly string[];
  readonly issuer: string;
  readonly serial: string;
  readonly fingerprint: string;
  readonly fromMs: number;
  readonly untilMs: number;
}

const known: WeakMap<object, Facts> = new WeakMap();

/** Reads the first certificate of a pair, once for each object. */
export function factsOf(pair: { readonly chain: string }): Facts {
  const facts = known.get(pair) ?? readFacts(new X509Certificate(pair.chain));
  known.set(pair, facts);
  return facts;
}

function readFacts(certificate: X509Certificate): Facts {
  // Node.js gives no issuer if that name is empty, although its types promise one.
  const issuer: string | undefined = certificate.issuer;
  const part = (key: string): string | undefined =>
    new RegExp(`^${key}=(.*)$`, "m").exec(issuer ?? "")?.[1]?.replaceAll(/\\(.)/g, "$1");
  const [organization, name] = [part("O") ?? "", part("CN") ?? ""];
  const parts = name.includes(organization) ? [name] : [organization, name];
  return {
    // Node.js quotes and escapes a name that has a comma, so no name can pose as two.
    names: (certificate.subjectAltName ?? "")
      .split(", ")
      .flatMap((entry) => (entry.startsWith("DNS:") ? entry.slice(4).toLowerCase() : []))
      .filter((each) => each.length <= 253 && isDomain(each.replace(/^\*\./, ""))),
    issuer: plain(parts.join(" ")).trim().slice(0, 200),
    serial: certificate.serialNumber.toLowerCase(),
    fingerprint: certificate.fingerprint256,
    fromMs: certificate.validFromDate.getTime(),
    untilMs: certificate.validToDate.getTime(),
  };
}

/** The names of which a certificate needs one to cover a domain, the exact one first. */
export function namesCovering(domain: string): readonly string[] {
  return domain.includes(".") ? [domain, domain.replace(/^[^.]+/, "*")] : [domain];
}

/** The wildcard that covers a domain. Null for a wildcard itself, and for too short a name. */
export function wildcardOver(domain: string): string | null {
  const [, name] = namesCovering(domain);
  return name !== undefined && name !== domain && isWildcard(name) ? name : null;
}

/** The PEM blocks of a text whose label ends with `label`, without indentation or empty lines. */
export function blocksOf(text: string, label: "CERTIFICATE" | "PRIVATE KEY"): readonly string[] {
  const block = new RegExp(
    `(-----BEGIN (?:[A-Z0-9]{1,16} )?${label}-----)((?:(?!-----)[^])*)(-----END [A-Z0-9 ]+-----)`,
    "g",
  );
  return [...text.matchAll(block)].map(([, begin, body = "", end]) =>
    [begin, ...body.split(/\s+/).filter((line) => line !== ""), end, ""].join("\n"),
  );
}

export function keyPem(key: KeyObject): string {
  return key.export({ type: "pkcs8", format: "pem" });
}

/** A new private key for ECDSA with P-256, in PEM. */
export function newKey(): string {
  return keyPem(generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey);
}
