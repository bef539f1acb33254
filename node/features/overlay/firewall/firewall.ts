import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { messageOf } from "../../../../lib/errors.ts";
import { blockOf, ipv4Text } from "../../../../lib/net/ip-range.ts";
import { type NodeId, nodeId } from "../../../../state/ids.ts";
import { subnetAt, USUAL_RANGE } from "../../../../state/overlay/addresses.ts";
import type { Changed, Directory } from "../../../../state/overlay/directory.ts";
import { readKernel, run } from "../command.ts";
import { pinMacs, readLinks } from "../links.ts";
import { kernelNames, type Site } from "../site.ts";
import { BrokenConnections } from "./broken-connections.ts";
import { Detours, removeDetours } from "./detours.ts";
import { type Element, elementCommands } from "./element-store.ts";
import { Elements, type Local } from "./elements.ts";
import { Firewalld, removeFromFirewalld } from "./firewalld.ts";
import { dropForwarded, Iptables, removeFromIptables } from "./iptables.ts";
import { removeNudges } from "./nudge.ts";
import { createTables, deleteTables, renewTables } from "./rules.ts";
import { StaleFlows } from "./stale-flows.ts";
import { PortFilter, writeCopies } from "./port-filter.ts";
import { isKept } from "../../../../state/ports/kept-ports.ts";
import { type HostPort, portName } from "../../../../state/overlay/rows.ts";

const BRIDGE_SETTINGS = "/proc/sys/net/bridge";
const FORWARDING = "/proc/sys/net/ipv4/ip_forward";

interface Paths extends Local {
  readonly mtuOf: (node: NodeId) => number;
  /** Set if the engine leaves iptables alone, so that its ports obey the rules of any program. */
  readonly obeysAllRules?: boolean;
}

/**
 * Writes the rules that carry service addresses and published ports, and that keep networks apart.
 * Calls must not overlap. After a call has thrown, the next `sync` must build everything anew.
 */
export class Firewall {
  readonly filter: PortFilter;
  readonly #site: Site;
  readonly #directory: Directory;
  readonly #table: string;
  readonly #detours: Detours;
  readonly #iptables: Iptables;
  readonly #firewalld: Firewalld;
  readonly #broken: BrokenConnections;
  readonly #flows: StaleFlows;
  #elements: Elements | null = null;
  #local: Paths | null = null;
  #dead: readonly Element[] = [];
  /** The rules as the kernel listed them when they were new. */
  #listing = "";
  /** The indexes of the links whose MAC addresses are pinned. */
  #pinned: ReadonlySet<number> = new Set();
  readonly #log: (line: string) => void;

  constructor(site: Site, directory: Directory, log: (line: string) => void) {
    this.#site = site;
    this.#log = log;
    this.#directory = directory;
    this.#table = kernelNames(site.tag).table;
    this.#flows = new StaleFlows(this.#table);
    this.#detours = new Detours(site);
    this.#iptables = new Iptables(site, log);
    this.#firewalld = new Firewalld(site.tag, log);
    this.filter = new PortFilter(site.tag, log);
    this.#broken = new BrokenConnections(site, log);
  }

  /** Applies a change in one transaction. With null, builds everything anew. Connections stay. */
  async sync(changed: Changed | null, local: Paths): Promise<void> {
    const hasOtherRules =
      changed === null ||
      this.#elements === null ||
      local.obeysAllRules !== this.#local?.obeysAllRules;
    this.#local = local;
    await (hasOtherRules ? this.#reviewFilter() : this.filter.follow(() => this.#filteredPorts()));
    const others = [...this.#directory.peers.values()].filter(
      ({ node }) => node !== this.#site.node,
    );
    const mtus = new Map(others.map(({ node, subnet }) => [subnet, local.mtuOf(node)]));
    this.#dead = this.#broken
      .update(others, local.silent)
      .map((subnet) => ["dead", ipv4Text(blockOf(subnet).first)]);
    if (changed === null || this.#elements === null) {
      await this.#build(local, true);
      return this.#detours.sync(mtus, true);
    }
    await this.#detours.sync(mtus, false);
    const retired = this.#elements.update(changed, local);
    this.#elements.store.put("dead", this.#dead);
    const added = await this.#write();
    this.#broken.nudge();
    const hasNewPort = added.some(([set, key]) => set === "ports" && key.startsWith("udp"));
    if (hasNewPort) this.#flows.review(this.#site.range, this.#elements);
    return this.#flows.forget(retired, this.#elements);
  }

  /** Ends the work in the background. The kernel keeps the rules. */
  async close(): Promise<void> {
    this.#broken.close();
    await this.#firewalld.close();
  }

  /** Call this when the bridge or its links have changed. */
  async bindLinks(): Promise<void> {
    await this.#filterBridge();
    await this.#readLinks();
    await this.#write();
  }

  /** Whether a link has this address. Until `bindLinks` finds it gone, no other link may use it. */
  isBound(address: string): boolean {
    return this.#elements?.store.has("taken", address) === true;
  }

  /** Asks the kernel for the published ports that it leads to tasks, such as `80/tcp`. */
  async readPorts(): Promise<readonly string[]> {
    const text = await run("nft", ["-p", "list", "set", "inet", this.#table, "ports"]).catch(
      () => "",
    );
    return [...text.matchAll(/\b(6|17) \. (\d+)/g)].map(
      ([, protocol, port]) => `${port}/${protocol === "6" ? "tcp" : "udp"}`,
    );
  }

  /** Puts back what others have removed, and says what that was. Null if all was well. */
  async repair(): Promise<string | null> {
    if (this.#elements === null || this.#local === null) return null;
    void this.#firewalld.tend();
    await this.#reviewFilter();
    const isIntact = await this.#isIntact(this.#elements.store.samples());
    const hadLostRoutes = await this.#detours.repair();
    if (!isIntact) {
      await this.#build(this.#local, false);
      return "another program had changed or removed its rules in nftables";
    }
    if (hadLostRoutes) return "another program had changed or removed its routing rules";
    await this.#filterBridge();
    if (await enableForwarding()) return "another program had turned off IP forwarding";
    return (await this.#iptables.pass())
      ? "another program had removed its rules in iptables"
      : null;
  }

  /** Asks the kernel for the tasks of a service address. Null if the node's table is missing. */
  async readTargets(address: string): Promise<readonly string[] | null> {
    const text = await run("nft", ["list", "map", "inet", this.#table, "targets"]).catch(
      () => null,
    );
    if (text === null) return null;
    const elements = [...text.matchAll(/([\d.]+) \. 0x\w+ : ([\d.]+)/g)];
    return elements.flatMap(([, key, target = ""]) => (key === address ? target : []));
  }

  #reviewFilter(): Promise<void> {
    return this.filter.review(() => this.#filteredPorts(), this.#local?.obeysAllRules === true);
  }

  /** A port that the agent does not hold may belong to a container of another program. */
  #filteredPorts(): readonly HostPort[] {
    const [{ node }, held] = [this.#site, this.#local?.heldPorts];
    const everywhere = [...this.#directory.services.values()].flatMap(({ ports, filtering }) =>
      ports.filter(
        (port) => filtering && held?.has(portName(port)) && !isKept(filtering.except, node, port),
      ),
    );
    const rows = [this.#directory.peers.get(node), ...this.#directory.endpointsOn(node)];
    const own = rows.flatMap((row) => row?.filteredPorts ?? []);
    return [...new Map([...everywhere, ...own].map((port) => [portName(port), port])).values()];
  }

  async #build(local: Local, mayKeepTables: boolean): Promise<void> {
    this.#elements = new Elements(this.#site, this.#directory, local);
    this.#elements.store.put("dead", this.#dead);
    await this.#readLinks();
    const elements = elementCommands("add", this.#table, this.#elements.store.take().added);
    const create = (): Promise<string> => nft([], createTables(this.#site) + elements);
    await (mayKeepTables ? nft([], renewTables(this.#site) + elements).catch(create) : create());
    this.#flows.review(this.#site.range, this.#elements);
    this.#listing = await this.#list();
    await this.#filterBridge();
    await enableForwarding();
    await this.#iptables.pass();
    void this.#firewalld.tend();
    this.#broken.nudge();
  }

  /** Writes the changed elements. Returns the added ones. */
  async #write(): Promise<readonly Element[]> {
    const { removed = [], added = [] } = this.#elements?.store.take() ?? {};
    const table = this.#table;
    const script = elementCommands("delete", table, removed) + elementCommands("add", table, added);
    if (script !== "") await nft([], script);
    return added;
  }

  /** Whether the kernel has these elements, and the rules as they were built. */
  async #isIntact(samples: readonly Element[]): Promise<boolean> {
    const lookups = elementCommands("get", this.#table, samples);
    return (await readKernel(() => nft([], lookups).then(() => this.#list()))) === this.#listing;
  }

  /** Lists the rules without the elements. Since version 1.1.4, a comment has their number. */
  async #list(): Promise<string> {
    const list = (family: string): Promise<string> =>
      run("nft", ["--terse", "list", "table", family, this.#table]);
    return ((await list("inet")) + (await list("bridge"))).replaceAll(/[ \t]*#.*/g, "");
  }

  async #readLinks(): Promise<void> {
    const links = await readLinks(kernelNames(this.#site.tag).bridge);
    const elements = links.flatMap(({ name, owner }): Element[] =>
      owner === null
        ? []
        : [
            ["links", `"${name}"`],
            ["link_addresses", `"${name}" . ${owner.address}`],
            ["link_macs", `"${name}" . ${owner.mac}`],
            ["taken", owner.address],
          ],
    );
    this.#elements?.store.put("links", elements);
    const known = links.filter(({ owner }) => owner !== null);
    try {
      await pinMacs(known.filter(({ index }) => !this.#pinned.has(index)));
      this.#pinned = new Set(known.map(({ index }) => index));
    } catch (error) {
      this.#log(`Cannot pin the MAC addresses of containers: ${messageOf(error)}`);
    }
  }

  /** Makes the packets between two containers of this node pass the same rules as all others. */
  async #filterBridge(): Promise<void> {
    const { bridge } = kernelNames(this.#site.tag);
    const details = await run("ip", ["-details", "link", "show", bridge]).catch(() => "");
    if (!/nf_call_ip6?tables 0/.test(details)) return;
    const options = ["nf_call_iptables", "1", "nf_call_ip6tables", "1"];
    await run("ip", ["link", "set", bridge, "type", "bridge", ...options]);
  }
}

function nft(flags: readonly string[], script: string): Promise<string> {
  return run("nft", [...flags, "--file", "-"], script);
}

/** Returns whether it was off. */
async function enableForwarding(): Promise<boolean> {
  if ((await readFile(FORWARDING, "utf8")).trim() === "1") return false;
  // The machine must not become a router for its neighbours. Docker prevents that in the same way,
  // but only if it finds forwarding turned off.
  await dropForwarded();
  await writeFile(FORWARDING, "1");
  return true;
}

export async function removeFirewall(tag: string): Promise<void> {
  await removeDetours(tag);
  await removeFromIptables(tag);
  await removeFromFirewalld(tag);
  await removeNudges(tag);
  await writeCopies(tag, [], []);
  await nft([], deleteTables(tag));
}

/** Says what the kernel lacks, as the reason of an obstacle. Null if it has everything. */
export async function checkFirewall(): Promise<string | null> {
  const addresses = { range: USUAL_RANGE, subnet: subnetAt(USUAL_RANGE, 0), publish: null };
  const site = { node: nodeId(""), tag: "00000000", folder: "", ...addresses };
  const needs = {
    "the rules of nftables": () => nft(["--check"], createTables(site)),
    br_netfilter: loadBridgeFilter,
    VXLAN: async () => existsSync("/sys/module/vxlan") || run("modprobe", ["vxlan"]),
  };
  for (const [name, check] of Object.entries(needs)) {
    const problem = await check().then(() => null, messageOf);
    if (problem !== null) return `its kernel does not support ${name} (${problem})`;
  }
  return null;
}

async function loadBridgeFilter(): Promise<void> {
  if (existsSync(BRIDGE_SETTINGS)) return;
  await run("modprobe", ["br_netfilter"]);
  // By default the module filters all bridges, which would cut off virtual machines.
  for (const name of ["iptables", "ip6tables", "arptables"])
    await writeFile(`${BRIDGE_SETTINGS}/bridge-nf-call-${name}`, "0");
}
