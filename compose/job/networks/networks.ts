import { editDistance } from "../../../lib/suggest.ts";
import { problemOf } from "../../../state/schemas/data-of.ts";
import { INTERFACE_OPTION, networkSchema } from "../../../state/schemas/overlay/network.ts";
import { MAX_NETWORKS } from "../../../state/schemas/services/service.ts";
import type { NetworkSpec, ServiceSpec } from "../../../state/spec.ts";
import type { Reading } from "../../document/problem.ts";
import { quote } from "../../document/tree.ts";
import { checkOverlaySubnets, type OverlayNetwork } from "./overlay-subnets.ts";
import {
  asksForNothing,
  type Field,
  type Fields,
  listItems,
  mapEntries,
  MAX_ITEMS,
  readBoolean,
  readerOf,
  readInteger,
  readRecord,
  readSection,
  readString,
  readWord,
  readWords,
  refuse,
  warn,
} from "../reading.ts";
import { IPAM, IPAM_POOL, NETWORK, TOP_NETWORK, TOP_VOLUME_EXTERNAL } from "../sections.ts";

/** Reads the networks of a file, and which of them a service joins. */

type Draft<T> = { -readonly [Key in keyof T]?: T[Key] };
type Ipam = NonNullable<NetworkSpec["ipam"]>;
type Pool = NonNullable<Ipam["pools"]>[number];

/** What the top of the file says about each network. */
export type TopNetworks = ReadonlyMap<string, Draft<NetworkSpec>>;

const DEFAULT_NETWORK = "default";
/** Names that stand for the default driver. Files of Docker Swarm ask for `overlay`. */
const USUAL_DRIVERS = ["bridge", "overlay", "default"];
const KNOWN_DRIVERS = [...USUAL_DRIVERS, "host", "none", "macvlan", "ipvlan"];
/** Networks that every engine has. */
const BUILT_IN = ["host", "none", "bridge"] as const;
const PRIORITIES = { min: -1_000_000, max: 1_000_000 };

/** Sets a field, unless its value says nothing. */
function put<T, Key extends keyof T>(draft: T, key: Key, value: T[Key] | null | undefined): void {
  if (value === null || value === undefined) return;
  if (typeof value === "object" && Object.keys(value).length === 0) return;
  draft[key] = value;
}

/** Reads a boolean. Returns null for `false`, which is the same as not set. */
function readYes(reading: Reading, field: Field): true | null {
  return readBoolean(reading, field) === true ? true : null;
}

/** Reads the networks at the top of the file. `root` is the whole file. */
export function readTopNetworks(reading: Reading, field: Field, root: Field): TopNetworks {
  const networks = new Map<string, Draft<NetworkSpec>>();
  if (asksForNothing(field.tree)) return networks;
  const overlays: OverlayNetwork[] = [];
  for (const [name, { field: definition }] of mapEntries(reading, field)) {
    const fields = readSection(reading, definition, TOP_NETWORK);
    const network = readTopNetwork(reading, name, fields);
    check(reading, definition, { ...network, name });
    const driver = fields.get("driver")?.tree;
    const isOverlay = driver?.kind === "scalar" && driver.value === "overlay";
    const { ipam, ...others } = network;
    if (isOverlay && network.isExternal !== true)
      overlays.push({ name, field: fields.get("ipam") ?? definition, ipam });
    networks.set(name, isOverlay ? others : network);
  }
  checkOverlaySubnets(reading, root, overlays);
  return networks;
}

/** Refuses a network that the schema does not accept. */
function check(reading: Reading, field: Field, network: NetworkSpec): void {
  const problem = problemOf(networkSchema, network);
  if (problem !== null) refuse(reading, field, problem, "");
}

function readTopNetwork(reading: Reading, key: string, fields: Fields): Draft<NetworkSpec> {
  const at = readerOf(reading, fields);
  const external = fields.get("external");
  // In an old form of Compose, `external` is a map with the name.
  const old =
    external?.tree.kind === "map" ? readSection(reading, external, TOP_VOLUME_EXTERNAL) : null;
  const name = at("name", readWord) ?? (old && readerOf(reading, old)("name", readWord));
  if (old !== null || at("external", readYes) === true) {
    const ignored = [...fields].find(
      ([setting, { tree }]) => !["name", "external"].includes(setting) && !asksForNothing(tree),
    );
    if (ignored !== undefined) {
      const message = `${ignored[0]} is ignored, because the network must exist already`;
      warn(reading, ignored[1], message, "Remove it, or remove `external`.");
    }
    return { engineName: name ?? key, isExternal: true };
  }
  const network: Draft<NetworkSpec> = {};
  const driver = at("driver", readDriver);
  if (isExclusive(driver)) return { engineName: driver, isExternal: true };
  put(network, "engineName", name);
  put(network, "isInternal", at("internal", readYes));
  put(network, "isAttachable", at("attachable", readYes));
  put(network, "driver", driver !== null && USUAL_DRIVERS.includes(driver) ? null : driver);
  put(network, "driverOptions", at("driver_opts", readRecord));
  put(network, "labels", at("labels", readRecord));
  put(network, "hasIpv4", at("enable_ipv4", readBoolean));
  put(network, "hasIpv6", at("enable_ipv6", readBoolean));
  put(network, "ipam", at("ipam", readIpam));
  return network;
}

/** Refuses a name that is one typo away from a known driver. Any other name may be a plugin. */
function readDriver(reading: Reading, field: Field): string | null {
  const driver = readWord(reading, field);
  if (driver === null || KNOWN_DRIVERS.includes(driver)) return driver;
  const meant = KNOWN_DRIVERS.find((known) => editDistance(driver.toLowerCase(), known) <= 1);
  if (meant !== undefined)
    refuse(
      reading,
      field,
      `there is no network driver ${quote(driver)}`,
      `Did you mean ${quote(meant)}?`,
    );
  return driver;
}

/** Whether this is a network of the engine beside which a container can have no other. */
function isExclusive(name: string | null | undefined): name is "host" | "none" {
  return name === "host" || name === "none";
}

function readIpam(reading: Reading, field: Field): Ipam {
  const at = readerOf(reading, readSection(reading, field, IPAM));
  const ipam: Draft<Ipam> = {};
  const driver = at("driver", readWord);
  put(ipam, "driver", driver === "default" ? null : driver);
  put(ipam, "options", at("options", readRecord));
  put(
    ipam,
    "pools",
    at("config", (_, list) =>
      listItems(reading, list, MAX_ITEMS).map((item) => readPool(reading, item)),
    ),
  );
  return ipam;
}

function readPool(reading: Reading, field: Field): Pool {
  const at = readerOf(reading, readSection(reading, field, IPAM_POOL));
  const pool: Draft<Pool> = {};
  put(pool, "subnet", at("subnet", readWord));
  put(pool, "ipRange", at("ip_range", readWord));
  put(pool, "gateway", at("gateway", readWord));
  put(pool, "reserved", at("aux_addresses", readRecord));
  return pool;
}

/** The networks of a service, or the equivalent network mode of its container. */
type Joined = Pick<ServiceSpec, "networks"> & { readonly networkMode?: (typeof BUILT_IN)[number] };

/**
 * Reads the networks that a service joins. Returns nothing if that is only the usual default
 * network, or if the service has no network of its own.
 */
export function readNetworks(
  reading: Reading,
  fields: Fields,
  top: TopNetworks,
  isProcess: boolean,
): Joined {
  if (isProcess) {
    const asked = [fields.get("networks"), fields.get("links")];
    for (const field of asked.filter((each) => each !== undefined && !asksForNothing(each.tree))) {
      const message =
        "a process joins no network, and finds the containers of its job through <SERVICE>_HOST or their published ports";
      if (field !== undefined) warn(reading, field, message, "Add an image to run a container.");
    }
    return {};
  }
  const field = fields.get("networks");
  const isEmpty = field === undefined || asksForNothing(field.tree);
  const mode = fields.get("network_mode");
  if (mode !== undefined && !asksForNothing(mode.tree)) {
    const message = "networks cannot be used with network_mode";
    if (!isEmpty) refuse(reading, field, message, "Remove one of the two.");
    return {};
  }
  const joined = isEmpty
    ? [{ network: { name: DEFAULT_NETWORK }, priority: 0 }]
    : readJoined(reading, field);
  const networks = joined
    .filter(({ network: { name } }) => {
      if (name === DEFAULT_NETWORK || top.has(name)) return true;
      const hint = `Add it to the top of the file: \`networks: {${name}: }\`.`;
      if (field !== undefined)
        refuse(reading, field, `the network ${quote(name)} is not declared`, hint);
      return false;
    })
    .toSorted((a, b) => b.priority - a.priority || (a.network.name < b.network.name ? -1 : 1))
    .map(({ network }) => ({ ...top.get(network.name), ...network }));
  const only = networks.find((each) => each.isExternal === true && isExclusive(each.engineName));
  if (only !== undefined && networks.length > 1 && field !== undefined) {
    const message = `${quote(only.name)} means network_mode: ${only.engineName}, and cannot be used with other networks`;
    refuse(reading, field, message, "Remove it, or remove the others.");
  }
  const [first] = networks;
  if (first === undefined || networks.length > 1) return first === undefined ? {} : { networks };
  const builtIn = BUILT_IN.find((name) => first.isExternal === true && first.engineName === name);
  if (builtIn !== undefined) return { networkMode: builtIn };
  return first.name === DEFAULT_NETWORK && Object.keys(first).length === 1 ? {} : { networks };
}

interface JoinedNetwork {
  readonly network: NetworkSpec;
  readonly priority: number;
}

/** Reads the networks of a service, which are a list of names or a map. */
function readJoined(reading: Reading, field: Field): readonly JoinedNetwork[] {
  if (field.tree.kind === "list") {
    const names = listItems(reading, field, MAX_NETWORKS).map((item) => readString(reading, item));
    return [...new Set(names)].flatMap((name) =>
      name === null ? [] : { network: { name }, priority: 0 },
    );
  }
  const entries = mapEntries(reading, field);
  if (entries.length > MAX_NETWORKS) {
    const message = `has ${entries.length} networks, but at most ${MAX_NETWORKS} are allowed`;
    refuse(reading, field, message, "");
  }
  return entries.map(([name, { field: settings }]) => {
    const at = readerOf(reading, readSection(reading, settings, NETWORK));
    const integer = (_: Reading, value: Field): number | null =>
      readInteger(reading, value, PRIORITIES);
    const network: Draft<NetworkSpec> = {};
    const interfaceName = at("interface_name", readWord);
    put(network, "aliases", at("aliases", readWords));
    put(network, "ipv4Address", at("ipv4_address", readWord));
    put(network, "ipv6Address", at("ipv6_address", readWord));
    put(network, "linkLocalAddresses", at("link_local_ips", readWords));
    put(network, "macAddress", at("mac_address", readWord));
    put(network, "gatewayPriority", at("gw_priority", integer));
    put(network, "endpointOptions", {
      ...at("driver_opts", readRecord),
      ...(interfaceName === null ? {} : { [INTERFACE_OPTION]: interfaceName }),
    });
    check(reading, settings, { ...network, name });
    return { network: { ...network, name }, priority: at("priority", integer) ?? 0 };
  });
}
