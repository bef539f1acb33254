import { addressesInText } from "../job/networks/overlay-subnets.ts";
import { isInRange } from "../../lib/net/ip-range.ts";
import { describeIgnoredOptions } from "../../state/overlay/network-options.ts";
import { isIngress, networkKey, networksOf } from "../../state/overlay/networks.ts";
import { duplicateOf } from "../../state/schemas/services/service.ts";
import type { NetworkSpec, ServiceSpec } from "../../state/spec.ts";
import { rpcError, unsupported } from "./errors.ts";
import { nameInStack } from "./names.ts";
import { checkChoice, type Context, type Fields, type Row, wordsOf } from "./row.ts";
import type { DockerSpec, DockerTask } from "./shape.ts";

type Attachment = NonNullable<DockerTask["Networks"]>[number];

export const NETWORKS_ROW: Row<DockerTask["Networks"]> = { read: readNetworks, show: showNetworks };

export const ENDPOINT_ROW: Row<DockerSpec["EndpointSpec"]> = {
  read: readEndpoint,
  show: ({ endpointMode, ports }) => ({
    Mode: endpointMode,
    Ports: ports.map((port) => ({
      Protocol: port.protocol,
      TargetPort: port.container,
      PublishedPort: port.host,
      PublishMode: isIngress(port) ? "ingress" : "host",
    })),
  }),
};

function readNetworks(attachments: DockerTask["Networks"], context: Context): Fields {
  if (attachments === undefined) return { networks: [loneNetwork(context)] };
  const names = attachments.map(({ Target }) => Target);
  const [first] = names;
  if (names.length === 1 && (first === "host" || first === "bridge"))
    return { options: { networkMode: first } };
  if (names.includes("ingress"))
    context.refuse(
      rpcError(
        "InvalidArgument",
        'Service cannot be explicitly attached to the ingress network "ingress"',
      ),
    );
  if (names.includes("host"))
    context.refuse(
      unsupported(
        "the network host beside other Networks",
        "the engine cannot combine them",
        "Remove host, or remove the others.",
      ),
    );
  const networks = attachments.map((attachment) => ({
    ...networkOf(attachment, context),
    // A service always has its own name.
    aliases: wordsOf(attachment.Aliases?.filter((alias) => alias !== context.name)),
    endpointOptions: attachment.DriverOpts,
  }));
  for (const warning of describeIgnoredOptions(networks)) context.warn(warning);
  return { networks: networks.toSorted((a, b) => (a.name < b.name ? -1 : 1)) };
}

/** As for a Compose file, an ignored subnet gets a warning, and relying on it is refused. */
export function checkSubnets(spec: DockerSpec, { references, refuse, warn }: Context): void {
  const why = "each container of an overlay gets its address from the subnet of its node";
  for (const { Target: name } of spec.TaskTemplate.Networks ?? []) {
    const subnets = references.networks(name).find((each) => each.name === name)?.ignoredSubnets;
    if (subnets === undefined) continue;
    warn(`The subnet of the network ${name} is ignored, because ${why}`);
    const used = addressesInText(
      JSON.stringify([spec.Labels, spec.TaskTemplate.ContainerSpec]),
    ).find((address) => subnets.some((subnet) => isInRange(address, subnet)));
    if (used === undefined) continue;
    const what = `the address ${used} in the subnet of the network ${name}`;
    refuse(unsupported(what, why, "Use service names instead of addresses."));
  }
}

function networkOf({ Target: key }: Attachment, { job, references, old }: Context): NetworkSpec {
  const joined = old && shownNetworks(old).find((each) => networkKey(job, each) === key);
  if (joined) return joined;
  const { job: owner = job, settings } =
    references.networks(key).find(({ name }) => name === key) ?? {};
  const own = owner === job ? nameInStack(job, key) : null;
  if (own !== null) return { name: own, ...settings };
  const isTaken = references.networks(`${job}_${key}`).some(({ name }) => name === `${job}_${key}`);
  const names = { name: isTaken ? `named-${key}` : key, engineName: key };
  return owner === job ? { ...names, ...settings } : { ...names, isExternal: true };
}

function showNetworks(service: ServiceSpec, job: string): readonly object[] {
  const { networkMode } = service.options;
  if (networkMode === "host") return [{ Target: "host" }];
  if (networkMode === "bridge" || networkMode === "default") return [{ Target: "bridge" }];
  const own = service.swarmName === undefined ? [service.name] : [];
  return shownNetworks(service).map((network) => ({
    Target: networkKey(job, network),
    Aliases: [...(network.aliases ?? []), ...own],
    DriverOpts: network.endpointOptions,
  }));
}

function readEndpoint(endpoint: DockerSpec["EndpointSpec"], context: Context): Fields {
  const { Mode, Ports = [] } = endpoint ?? {};
  checkChoice(context, Mode, ["vip", "dnsrr"], `invalid resolution mode: "${Mode}"`);
  const ports = Ports.map((port) => ({
    container: port.TargetPort ?? 0,
    host: port.PublishedPort ?? null,
    protocol: port.Protocol,
    mode: port.PublishMode === "host" ? "host" : undefined,
  }));
  const refuse = (reason: string): void =>
    context.refuse(rpcError("InvalidArgument", `EndpointSpec: ${reason}`));
  if (Mode === "dnsrr" && ports.some(({ mode }) => mode === undefined))
    refuse("port published with ingress mode can't be used with dnsrr mode");
  const published = ports.flatMap(({ host, protocol }) => (host === null ? [] : host + protocol));
  if (duplicateOf(published) !== null) refuse("duplicate published ports provided");
  return { ports, endpointMode: Mode === "dnsrr" ? Mode : undefined };
}

/** The network of a service for which a client has asked for none. No other service is in it. */
export function loneNetwork({ name }: Pick<ServiceSpec, "name">): NetworkSpec {
  return { name: `${name}.alone` };
}

export function shownNetworks(spec: ServiceSpec): readonly NetworkSpec[] {
  return networksOf(spec).filter(({ name }) => name !== loneNetwork(spec).name);
}
