import { z } from "zod";
import type { DnsSettings } from "../../../../state/ingress/routes.ts";
import { dnsSchema } from "../../../../state/schemas/ingress.ts";
import { since } from "../../../../state/schemas/levels.ts";
import { askManager } from "../../../ask-manager.ts";
import type { LocalNode } from "../../../local-node.ts";
import type { Peers } from "../../../network/peers/peers.ts";
import type { Lego } from "./lego.ts";

const LIMIT_MS = 60_000;

/** Asks the manager, which can open the secret, whether its lego accepts these settings. */
export const DNS_CHECK = {
  schema: since(3, z.object({ kind: z.literal("dns-check"), dns: dnsSchema })),
  answer: z.object({}),
  callers: "members",
} as const;

/** Throws OrchError if the settings cannot be used. */
export type CheckDns = (dns: DnsSettings, timeoutMs: number) => Promise<void>;

export function dnsCheck(peers: Peers, local: LocalNode, lego: Lego): CheckDns {
  const asker = peers.question(DNS_CHECK, async ({ dns }) => {
    await lego.check(dns, AbortSignal.timeout(LIMIT_MS));
    return {};
  });
  return async (dns, timeoutMs) => {
    const asked = DNS_CHECK.schema.parse({ kind: "dns-check", dns });
    const signal = AbortSignal.timeout(timeoutMs);
    await askManager(local, (manager) => asker.one(manager, asked, signal), { signal });
  };
}
