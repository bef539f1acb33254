import { chmod, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Bridge, Bridges } from "../../runtime/docker/bridges.ts";
import type { Attachment, ContainerSpec } from "../../runtime/engine.ts";
import { gatewayAddress, nodeAddress } from "../../state/overlay/addresses.ts";
import type { EndpointRow } from "../../state/overlay/rows.ts";
import { run } from "./command.ts";
import { resolvConf } from "./resolv-conf.ts";
import { kernelNames, type Site } from "./site.ts";

/** Connects the containers of a node with its bridge and its name server. */
export class Attachments {
  readonly #site: Site;
  readonly #bridge: Bridge;
  readonly #files: string;
  /** Containers that start at the same time share one look at the bridge. */
  #ensuring: Promise<boolean> | null = null;

  constructor(site: Site) {
    const { tag, subnet, folder } = site;
    const { network, bridge, tunnel, ingress } = kernelNames(tag);
    const gateway = gatewayAddress(subnet);
    this.#site = site;
    this.#bridge = { network, device: bridge, subnet, gateway, trusted: [tunnel, ingress], folder };
    this.#files = join(folder, "resolv");
  }

  /** Returns whether the bridge had to be created. */
  ensureBridge(bridges: Bridges): Promise<boolean> {
    this.#ensuring ??= this.#ensure(bridges).finally(() => (this.#ensuring = null));
    return this.#ensuring;
  }

  async #ensure(bridges: Bridges): Promise<boolean> {
    // The engine does not notice if somebody deletes the interface of a network.
    const devices = await readFile("/proc/self/net/dev", "utf8");
    if (!devices.includes(`${this.#bridge.device}:`)) await bridges.remove(this.#bridge.network);
    return bridges.ensure(this.#bridge);
  }

  /** Each container has a resolv.conf of its own, because VPN clients and others write to it. */
  async provide({ task, options }: ContainerSpec): Promise<Attachment> {
    const nameServer = nodeAddress(this.#site.subnet);
    const path = join(this.#files, task);
    const machine = await readFile("/etc/resolv.conf", "utf8").catch(() => "");
    const wanted = resolvConf(nameServer, options, machine);
    // A container must be able to start again while the disk is full.
    if ((await readFile(path, "utf8").catch(() => "")) !== wanted) {
      await mkdir(this.#files, { recursive: true });
      await writeFile(path, wanted);
    }
    await chmod(path, 0o644);
    return { network: this.#bridge.network, nameServer, resolvConf: path };
  }

  /**
   * Call this after the start of a container. The engine may have made another network its default
   * gateway: one with IPv6, or with a higher `gw_priority`.
   */
  async route(bridges: Bridges, { task, networks = [], ports }: ContainerSpec): Promise<void> {
    const mayDiffer = networks.some(
      (each) => each.hasIpv6 ?? (each.engineName ?? each.gatewayPriority) !== undefined,
    );
    const namespace = mayDiffer ? await bridges.namespaceOf(task) : null;
    if (namespace === null) return;
    // The answer to a client of a published port must leave the way that its request came.
    const target = ports.some(({ isIngress }) => isIngress) ? "default" : this.#site.range;
    const route = ["ip", "route", "replace", target, "via", this.#bridge.gateway];
    await run("nsenter", [`--net=${namespace}`, ...route]);
  }

  /** Connects the containers that have lost the bridge, and returns their number. */
  async reconnect(bridges: Bridges, own: readonly EndpointRow[]): Promise<number> {
    const running = own.filter(({ state }) => state === "serving" || state === "unready");
    if (running.length === 0) return 0;
    // With hundreds of containers, asking the kernel is much cheaper than asking the engine.
    const words = ["-brief", "link", "show", "master", this.#bridge.device];
    const links = await run("ip", words).catch(() => "");
    if (links.split("\n").length - 1 >= running.length) return 0;
    await this.ensureBridge(bridges);
    const addresses = new Map(running.map(({ task, address }) => [task, address]));
    return bridges.reconnect(this.#bridge.network, addresses);
  }

  /** Deletes the files of the tasks that the node no longer has. */
  async sweep(containers: () => readonly ContainerSpec[]): Promise<void> {
    const names = await readdir(this.#files).catch(() => []);
    const kept = new Set<string>(containers().map(({ task }) => task));
    for (const name of names) if (!kept.has(name)) await rm(join(this.#files, name));
  }
}
