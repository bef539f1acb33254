import { z } from "zod";
import { parseBlock } from "../../../../lib/net/ip-range.ts";
import type { CommandOf } from "../../../../state/command.ts";
import { ignoredDriverOptions } from "../../../../state/overlay/network-options.ts";
import { MAX_IGNORED_SUBNETS } from "../../../../state/schemas/overlay/network.ts";
import { rpcError, unsupported } from "../../../../compose/swarm/errors.ts";
import { struct } from "../../../../compose/swarm/shape.ts";
import { flag, text, textMap } from "./writes.ts";

export const networkBodySchema = struct({
  Name: text,
  Driver: text,
  Scope: text,
  Internal: flag,
  Attachable: flag,
  Ingress: flag,
  ConfigOnly: flag,
  ConfigFrom: struct({ Network: text }).optional(),
  EnableIPv4: z.boolean().default(true),
  EnableIPv6: flag,
  IPAM: struct({
    Driver: text,
    Options: textMap,
    Config: z.array(struct({ Subnet: text, IPRange: text, Gateway: text })).default([]),
  }).optional(),
  Options: textMap,
  Labels: textMap,
});
type Body = z.infer<typeof networkBodySchema>;

const VXLAN_IDS = "com.docker.network.driver.overlay.vxlanid_list";
const ONE_RANGE = "each container gets one IPv4 address from the subnet of its node";
const USE_FILE = "Declare the network in a Compose file, and start that with `orch run`.";
const LEAVE_OUT = "Leave it out.";

const REFUSALS: readonly (readonly [
  isAsked: (body: Body) => boolean,
  what: string,
  because: string,
  hint: string,
])[] = [
  [
    ({ Driver }) => Driver !== "overlay",
    "the Scope swarm with another Driver than overlay",
    "such a network belongs to one engine",
    USE_FILE,
  ],
  [
    ({ ConfigFrom }) => (ConfigFrom?.Network ?? "") !== "",
    "ConfigFrom (--config-from)",
    "that configuration belongs to one engine",
    USE_FILE,
  ],
  [
    ({ Ingress }) => Ingress,
    "another Ingress network",
    "its published ports need no network",
    LEAVE_OUT,
  ],
  [
    ({ EnableIPv6 }) => EnableIPv6,
    "EnableIPv6 (--ipv6) in an overlay network",
    ONE_RANGE,
    LEAVE_OUT,
  ],
  [({ EnableIPv4 }) => !EnableIPv4, "an overlay network without EnableIPv4", ONE_RANGE, LEAVE_OUT],
  [
    ({ Options }) => VXLAN_IDS in Options,
    `the option ${VXLAN_IDS}`,
    "it uses WireGuard instead of VXLAN",
    LEAVE_OUT,
  ],
];

/** Whether the client asks for a network of the cluster, and not for one of the node's engine. */
export function isForCluster({ Driver, Scope, ConfigOnly }: Body): boolean {
  return !ConfigOnly && (Driver === "overlay" || Scope === "swarm");
}

/** Translates the request for a new network. Throws if orch cannot create it. */
export function readNetwork(body: Body): {
  readonly network: CommandOf<"network-create">["network"];
  readonly warning: string;
} {
  const { Name: name, Options: driverOptions, Labels: labels } = body;
  if (!/^[A-Za-z0-9](?:[\w-]*[A-Za-z0-9])?$/.test(name))
    throw rpcError("InvalidArgument", "name must be valid as a DNS name component");
  if (name.length > 63) throw rpcError("InvalidArgument", "name must be 63 characters or fewer");
  for (const [isAsked, ...words] of REFUSALS) if (isAsked(body)) throw unsupported(...words);
  const { Driver = "", Options = {}, Config = [] } = body.IPAM ?? {};
  const asked = [Driver === "default" ? "" : Driver, ...Object.keys(Options)];
  const hasIpam = [...asked, ...Config.flatMap((pool) => Object.values(pool))].join("") !== "";
  const ignoredSubnets = Config.map(({ Subnet }) => Subnet)
    .filter((subnet) => parseBlock(subnet) !== null)
    .slice(0, MAX_IGNORED_SUBNETS);
  return {
    network: {
      name,
      labels,
      driverOptions,
      ...(body.Internal ? { isInternal: true } : {}),
      ...(body.Attachable ? { isAttachable: true } : {}),
      ...(ignoredSubnets.length > 0 ? { ignoredSubnets } : {}),
    },
    warning: [
      ...(hasIpam ? [`IPAM (--subnet, ipam) is ignored, because ${ONE_RANGE}`] : []),
      ...ignoredDriverOptions(driverOptions).map((option) => `The option ${option} is ignored`),
    ].join(". "),
  };
}
