import { BlockList, isIPv4 } from "node:net";
import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Failover } from "../../../state/ingress/routes.ts";
import { canonicalIp } from "../../machine/machine.ts";
import type { Backend } from "../backend.ts";
import type { Cluster } from "../call.ts";

const jobSchema = z.object({
  spec: z.object({ services: z.array(z.object({ name: z.string() })) }),
});

/** Unspecified, loopback, link-local, multicast, and IPv4 inside IPv6. */
const SPECIAL = [
  "0.0.0.0/8",
  "127.0.0.0/8",
  "169.254.0.0/16",
  "224.0.0.0/3",
  "::/80",
  "fe80::/10",
  "ff00::/8",
];

function isSpecial(address: string): boolean {
  const [list, family] = [new BlockList(), isIPv4(address) ? "ipv4" : "ipv6"] as const;
  for (const [first = "", length] of SPECIAL.map((subnet) => subnet.split("/")))
    if (isIPv4(first) === isIPv4(address)) list.addSubnet(first, Number(length), family);
  return list.check(address, family);
}

/** Returns what is to be stored. Throws OrchError if the address or the hook cannot be used. */
export async function checkedFailover(
  { address: given, hook }: Failover,
  cluster: Pick<Cluster, "read" | "left">,
  ingress: Backend["ingress"],
): Promise<Failover> {
  if (hook !== null) {
    const { body } = await cluster.read({ kind: "job-spec", job: hook.job });
    if (!jobSchema.parse(body).spec.services.some(({ name }) => name === hook.service)) {
      const message = `Job ${hook.job} has no service "${hook.service}"`;
      throw new OrchError(
        fault("not-found", message, `\`orch job status ${hook.job}\` lists them.`),
      );
    }
  }
  if (given === null) return { address: null, hook };
  const address = canonicalIp(given);
  if (isSpecial(address)) {
    const message = `Visitors cannot reach a machine at ${address}`;
    throw new OrchError(fault("invalid", message, "Choose a free address of the nodes' network."));
  }
  const { failover, proxies } = await ingress.status(cluster.left());
  const isHeld = failover?.address === address && failover.state !== "off";
  const isRouted = hook !== null;
  const nodes = proxies.flatMap(({ node, name, state }) =>
    state === "unknown" ? [] : { id: node, name },
  );
  if (!isHeld || isRouted !== (failover.hook !== null))
    await ingress.checkAddress({ address, isRouted, isHeld }, nodes);
  return { address, hook };
}
