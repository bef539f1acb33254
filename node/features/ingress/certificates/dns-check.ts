import { z } from "zod";
import { fault, faultOf, OrchError } from "../../../../lib/errors.ts";
import { someInWords } from "../../../../lib/words.ts";
import type { DnsSettings } from "../../../../state/ingress/routes.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { isWorker } from "../../../../state/nodes/role.ts";
import { dnsSchema } from "../../../../state/schemas/ingress/ingress.ts";
import { askManager } from "../../../ask-manager.ts";
import type { LocalNode } from "../../../local-node.ts";
import type { Peers } from "../../../network/peers/peers.ts";
import type { Asker, NamedNode } from "../../../network/peers/request.ts";
import type { Lego, Trial } from "./lego.ts";

const LIMIT_MS = 60_000;
const VERSION_MS = 5_000;

/** Asks the manager, which can open the secret, whether lego accepts these settings. */
export const DNS_CHECK = {
  schema: z.object({ kind: z.literal("dns-check"), dns: dnsSchema }),
  answer: z.object({}),
} as const;

/** The manager asks a node for the version of its lego, and may have it try settings. */
export const LEGO_CHECK = {
  schema: z.object({
    kind: z.literal("lego-check"),
    trial: z.object({ dns: dnsSchema, text: z.string() }).nullable(),
  }),
  answer: z.object({ version: z.string() }),
} as const;

type LegoAsker = Asker<z.infer<typeof LEGO_CHECK.schema>, z.infer<typeof LEGO_CHECK.answer>>;

/** Throws OrchError if the settings cannot be used. */
export type CheckDns = (dns: DnsSettings, timeoutMs: number) => Promise<void>;

export function dnsCheck(peers: Peers, local: LocalNode, lego: Lego): CheckDns {
  const legos = peers.question(LEGO_CHECK, async ({ trial }) => {
    const signal = AbortSignal.timeout(LIMIT_MS);
    if (trial !== null) await lego.check(trial, signal);
    return { version: await lego.version(signal) };
  });
  const asker = peers.question(DNS_CHECK, async ({ dns }) => {
    const [trial, signal] = [lego.trialOf(dns), AbortSignal.timeout(LIMIT_MS)];
    await lego.check(trial, signal);
    const others = [...local.node.replica.state.nodes.values()].filter(
      ({ id, liveness, leaving }) => id !== peers.self && liveness === "ready" && !leaving,
    );
    await checkOthers(legos, others, { trial, version: await lego.version(signal) }, signal);
    return {};
  });
  return async (dns, timeoutMs) => {
    const asked = DNS_CHECK.schema.parse({ kind: "dns-check", dns });
    const signal = AbortSignal.timeout(timeoutMs);
    await askManager(local, (manager) => asker.one(manager, asked, signal), { signal });
  };
}

/**
 * Any full member can become the manager, and builds of lego differ in their providers. So one for
 * each other version repeats the trial that this version has passed. Throws OrchError.
 */
export async function checkOthers(
  legos: LegoAsker,
  others: readonly (NamedNode & Pick<NodeRecord, "role">)[],
  { trial, version }: { readonly trial: Trial; readonly version: string },
  signal: AbortSignal,
): Promise<void> {
  // The trial has the provider's credentials.
  const nodes = others.filter((node) => !isWorker(node));
  const answers = await legos.all(nodes, { kind: "lego-check", trial: null }, VERSION_MS);
  const groups = Map.groupBy(nodes, ({ id }) => answers.get(id)?.version ?? id);
  groups.delete(version);
  const asked = LEGO_CHECK.schema.parse({ kind: "lego-check", trial });
  for (const group of groups.values())
    for (const node of group.slice(0, 1))
      await legos.one(node, asked, signal).catch((error: unknown) => {
        const { code, message, hint } = faultOf(error);
        const names = someInWords(group.map(({ name }) => name));
        const said = `Any node can become the manager, but --dns does not work on ${names}. ${message}`;
        throw new OrchError(fault(code, said, hint));
      });
}
