import { createHash, createPublicKey } from "node:crypto";
import type { CertificateView } from "../../../../contract/ingress.ts";
import { isoTime } from "../../../../lib/time.ts";
import { type IngressRecords, recordName } from "../records.ts";
import { ACCOUNT, ACCOUNT_ID, DOMAIN, type Issued, type KeyPair, OWN } from "./kinds.ts";
import { factsOf, namesCovering, wildcardOver } from "./pem.ts";
import { ownEndsAtMs } from "./plan.ts";

/* Which certificate serves a domain. Any log holder can tell, without a library. */

type Records = Pick<IngressRecords, "all" | "get" | "settings">;

export interface Chosen {
  /** The name of the record. */
  readonly id: string;
  readonly version: number;
  readonly pair: KeyPair;
  readonly view: CertificateView;
}

const thumbprints: WeakMap<object, string> = new WeakMap();

/** What the proxies append to a challenge's token (RFC 7638). Null until there is an account. */
export function thumbprintOf(records: Records): string | null {
  const account = records.get(ACCOUNT, ACCOUNT_ID)?.value;
  if (account === undefined) return null;
  const thumbprint = thumbprints.get(account) ?? thumbprintOfKey(account.key);
  thumbprints.set(account, thumbprint);
  return thumbprint;
}

function thumbprintOfKey(key: string): string {
  const { crv, kty, x, y } = createPublicKey(key).export({ format: "jwk" });
  return createHash("sha256").update(JSON.stringify({ crv, kty, x, y })).digest("base64url");
}

/** All certificates, sorted by name. Those of removed domains are among them until they expire. */
export function certificatesOf(records: Records, routed: readonly string[]): CertificateView[] {
  const [domains, ownOf] = [new Set(routed), ownFinder(records)];
  const own = [...records.all(OWN)].map(([name, { value }]) => viewOfOwn(name, value));
  const issued = [...records.all(DOMAIN)].flatMap(([domain, { value }]) => {
    if (value.issued === null) return [];
    const { renewAtMs } = value.issued;
    const view = viewOfIssued(records, domain, value.issued);
    const isSpared = ownOf(domain).some(({ pair }) => ownEndsAtMs(factsOf(pair)) > renewAtMs);
    const cover = wildcardOver(domain) ?? "";
    const isCovered = domains.has(cover) && records.get(DOMAIN, cover)?.value.issued;
    return domains.has(domain) && !isSpared && !isCovered ? view : { ...view, renewsAt: null };
  });
  return [...own, ...issued].toSorted((a, b) => Number(a.name > b.name) - Number(a.name < b.name));
}

export function viewOfOwn(name: string, pair: KeyPair): CertificateView {
  const { names, issuer, serial, untilMs } = factsOf(pair);
  const expiresAt = isoTime(untilMs);
  return { name, source: "own", names, issuer, serial, expiresAt, renewsAt: null };
}

function viewOfIssued(records: Records, domain: string, issued: Issued): CertificateView {
  const settings = records.settings();
  const isRenewed = settings?.isEnabled === true && settings.authority.kind !== "none";
  const renewsAt = isRenewed ? isoTime(issued.renewAtMs) : null;
  return { ...viewOfOwn(domain, issued.pair), source: issued.source, renewsAt };
}

/** Finds the users' certificates that cover a domain: exact names first, then the later expiry. */
export function ownFinder(records: Records): (domain: string) => readonly Chosen[] {
  const entries = [...records.all(OWN)]
    .toSorted(([, a], [, b]) => factsOf(b.value).untilMs - factsOf(a.value).untilMs)
    .flatMap(([id, { value: pair, version }]) => {
      const chosen = { id: recordName(OWN, id), version, pair, view: viewOfOwn(id, pair) };
      return chosen.view.names.map((name) => ({ name, chosen }));
    });
  const byName = Map.groupBy(entries, ({ name }) => name);
  return (domain) =>
    namesCovering(domain).flatMap((name) => byName.get(name)?.map(({ chosen }) => chosen) ?? []);
}

/**
 * Chooses the certificate of a domain: one of the user that is not about to expire, or else a valid
 * one that orch has got, or else any valid one, or else the one that expired last. Of those that
 * orch has got for the domain and for its wildcard, it prefers the newer.
 */
export function certificateChooser(
  records: Records,
  nowMs: number,
): (domain: string) => Chosen | null {
  const ownOf = ownFinder(records);
  return (domain) => {
    const issued = [domain, wildcardOver(domain) ?? []]
      .flat()
      .flatMap((name) => {
        const { value, version = 0 } = records.get(DOMAIN, name) ?? {};
        return value?.issued ? { name, version, ...value.issued } : [];
      })
      .toSorted((a, b) => b.obtainedAtMs - a.obtainedAtMs)
      .map(({ name, version, ...got }) => {
        const view = viewOfIssued(records, name, got);
        return { id: recordName(DOMAIN, name), version, pair: got.pair, view };
      });
    const all = [...ownOf(domain), ...issued];
    const valid = all.filter((each) => expiryMs(each) > nowMs);
    return (
      valid.find(({ pair }) => ownEndsAtMs(factsOf(pair)) > nowMs) ??
      valid.find(({ view }) => view.source !== "own") ??
      valid[0] ??
      all.toSorted((a, b) => expiryMs(b) - expiryMs(a))[0] ??
      null
    );
  };
}

function expiryMs({ pair }: Chosen): number {
  return factsOf(pair).untilMs;
}
