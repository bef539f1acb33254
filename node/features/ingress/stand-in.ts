import type { KeyPair } from "./certificates/kinds.ts";
import { STAND_IN } from "./haproxy/maps.ts";
import type { Supply } from "./plan-source.ts";

/*
 * A CDN may send a challenge to the port for HTTPS, which refuses a name without a certificate.
 * An authority does not verify the certificate there, so one that nobody trusts lets it in.
 */

let standIn: Promise<KeyPair> | undefined;

/** Gives each domain that awaits its first certificate a stand-in, which this node signs itself. */
export async function withStandIns(supply: Supply): Promise<Supply> {
  const { plan, pairs } = supply;
  const awaited = new Set(plan?.awaited);
  if (plan === null || awaited.size === 0) return supply;
  const domains = plan.domains.map(
    ([domain, digest]) => [domain, awaited.has(domain) ? STAND_IN : digest] as const,
  );
  const pair = await (standIn ??= newStandIn());
  return { ...supply, plan: { ...plan, domains }, pairs: new Map(pairs).set(STAND_IN, pair) };
}

async function newStandIn(): Promise<KeyPair> {
  const { newLeaf, newRoot } = await import("./certificates/signing.ts");
  return newLeaf(await newRoot(Date.now()), "no-certificate-yet.invalid", Date.now());
}
