import type { NetworkSpec } from "../spec.ts";
import { needsEngine } from "./networks.ts";

/* What becomes of the `driver_opts` of a network that only the overlay carries. */

export const BINDING_OPTION = "com.docker.network.bridge.host_binding_ipv4";
const MTU_OPTION = "com.docker.network.driver.mtu";
const MTU = { min: 576, usual: 1_500 };
/** The options that ask for what the overlay does anyway, with the values that do so. */
const ALWAYS: Readonly<Record<string, RegExp>> = {
  encrypted: /^/,
  "com.docker.network.bridge.enable_icc": /^(?:true|1)$/,
  "com.docker.network.bridge.enable_ip_masquerade": /^(?:true|1)$/,
  [BINDING_OPTION]: /^0\.0\.0\.0$/,
};

type Options = NetworkSpec["driverOptions"];

/** The smallest MTU that these networks ask for. Null if none asks for less than the usual one. */
export function lowestMtu(networks: readonly NetworkSpec[]): number | null {
  const lowest = Math.min(...networks.flatMap(({ driverOptions }) => mtuIn(driverOptions) ?? []));
  return lowest < MTU.usual ? lowest : null;
}

function mtuIn(options: Options): number | null {
  const mtu = Number(options?.[MTU_OPTION]);
  return Number.isInteger(mtu) && mtu >= MTU.min && mtu <= MTU.usual ? mtu : null;
}

/** The options of a network that the overlay does not follow, each as `name=value`. */
export function ignoredDriverOptions(options: Options): readonly string[] {
  return Object.entries(options ?? {})
    .filter(([name, value]) =>
      name === MTU_OPTION
        ? mtuIn(options) === null
        : !(Object.hasOwn(ALWAYS, name) && ALWAYS[name]?.test(value) === true),
    )
    .map(([name, value]) => `${name}=${value}`);
}

/** The same for a network and a container's end in it. Empty for a network of the engine. */
export function ignoredOptions(network: NetworkSpec): readonly string[] {
  if (needsEngine(network)) return [];
  const { driverOptions, endpointOptions = {}, gatewayPriority } = network;
  return [
    ...ignoredDriverOptions(driverOptions),
    ...Object.entries(endpointOptions).map(([name, value]) => `${name}=${value}`),
    ...(gatewayPriority === undefined ? [] : [`gw_priority=${gatewayPriority}`]),
  ];
}

/** Returns a sentence for each of these networks that has ignored options. */
export function describeIgnoredOptions(
  networks: readonly NetworkSpec[],
  followsBinding = false,
): readonly string[] {
  return [...Map.groupBy(networks, ({ name }) => name)].flatMap(([name, uses]) => {
    const options = [...new Set(uses.flatMap(ignoredOptions))].filter(
      (option) => !followsBinding || !option.startsWith(`${BINDING_OPTION}=`),
    );
    if (options.length === 0) return [];
    const mayExist = uses.some(({ engineName }) => engineName !== undefined);
    const unless = mayExist ? ", unless the engine has that network" : "";
    return `the overlay ignores these options of the network ${name}${unless}: ${options.join(", ")}`;
  });
}
