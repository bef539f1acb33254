import { chmod, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Bridge, Bridges } from "../../../runtime/docker/bridges.ts";
import type { Attachment, ContainerSpec } from "../../../runtime/engine.ts";
import type { TaskId } from "../../../state/ids.ts";
import { gatewayAddress, nodeAddress } from "../../../state/overlay/addresses.ts";
import type { EndpointRow } from "../../../state/overlay/rows.ts";
import { run } from "./command.ts";
import { claimLink, hasDevice, type Link, readLinks } from "./links.ts";
import { type EngineDns, resolvConf } from "./resolv-conf.ts";
import { kernelNames, type Site } from "./site.ts";
import { TaskMtus } from "./task-mtus.ts";

/** Connects the containers of a node with its bridge and its name server. */
export class Attachments {
  readonly mtus: TaskMtus;
  readonly #site: Site;
  readonly #bridge: Bridge;
  readonly #files: string;
  /** Containers that start at the same time share one look at the bridge. */
  #ensuring: Promise<boolean> | null = null;
  /** The tasks that had their links when the kernel was asked last. */
  #linked: Set<TaskId> = new Set();

  constructor(site: Site) {
    const { tag, subnet, folder } = site;
    const { network, bridge } = kernelNames(tag);
    const gateway = gatewayAddress(subnet);
    this.#site = site;
    this.#bridge = { network, device: bridge, subnet, gateway, folder };
    this.#files = join(folder, "resolv");
    this.mtus = new TaskMtus(site);
  }

  /** Returns whether the bridge had to be created. */
  ensureBridge(bridges: Bridges): Promise<boolean> {
    this.#ensuring ??= this.#ensure(bridges).finally(() => (this.#ensuring = null));
    return this.#ensuring;
  }

  async #ensure(bridges: Bridges): Promise<boolean> {
    // The engine does not notice if somebody deletes the interface of a network.
    if (!(await hasDevice(this.#bridge.device))) await bridges.remove(this.#bridge.network);
    return bridges.ensure(this.#bridge);
  }

  /** Each container has a resolv.conf of its own, because VPN clients and others write to it. */
  async provide(container: ContainerSpec, engine: EngineDns | undefined): Promise<Attachment> {
    const { task, options } = container;
    const nameServer = nodeAddress(this.#site.subnet);
    const path = join(this.#files, task);
    const machine = await readFile("/etc/resolv.conf", "utf8").catch(() => "");
    const wanted = resolvConf(nameServer, options, machine, engine);
    // A container must be able to start again while the disk is full.
    if ((await readFile(path, "utf8").catch(() => "")) !== wanted) {
      await mkdir(this.#files, { recursive: true });
      await writeFile(path, wanted);
    }
    await chmod(path, 0o644);
    await this.mtus.add(container);
    return { network: this.#bridge.network, nameServer, resolvConf: path };
  }

  /** Makes the next `tend` ask the kernel, because its links may have changed. */
  forgetLinks(): void {
    this.#linked = new Set();
  }

  /**
   * Finds the links of new containers, and connects the containers that have lost theirs. Returns
   * how many there were of each. `own`: the rows of this node's tasks.
   */
  async tend(
    bridges: Bridges,
    own: readonly EndpointRow[],
  ): Promise<Record<"claimed" | "connected" | "gone", number>> {
    const counts = { claimed: 0, connected: 0, gone: 0 };
    if (own.every(({ task }) => this.#linked.has(task))) return counts;
    // A call of `forgetLinks` in the meantime replaces this set.
    const linked = (this.#linked = new Set());
    // With hundreds of containers, asking the kernel is much cheaper than asking the engine.
    const links = await readLinks(this.#bridge.device);
    const known = new Set(links.map(({ owner }) => owner?.address));
    for (const { task, address } of own) if (known.has(address)) linked.add(task);
    const open = links.filter(({ owner }) => owner === null);
    const lacking = own.filter(({ address }) => !known.has(address));
    const shouldRun = lacking.some(({ state }) => state === "serving" || state === "unready");
    if (lacking.length === 0 || (open.length === 0 && !shouldRun)) return counts;
    const running = await bridges.running();
    if (links.length === 0 && running.size > 0) await this.ensureBridge(bridges);
    for (const row of lacking) {
      const id = running.get(row.task);
      // A container may end at any moment. If it has not, the next call tries again.
      if (id !== undefined)
        counts[await this.#attach(bridges, id, row, open).catch(() => "gone" as const)] += 1;
    }
    return counts;
  }

  async #attach(
    bridges: Bridges,
    id: string,
    { address, ports }: EndpointRow,
    open: readonly Link[],
  ): Promise<"claimed" | "connected" | "gone"> {
    const { network, gateway } = this.#bridge;
    const member = await bridges.inspect(id, network);
    if (member === null) return "gone";
    const { namespace, mac, hasOthers } = member;
    if (mac === null) return bridges.connect(id, network, address).then(() => "connected");
    if (hasOthers) {
      // The engine may prefer another network as the gateway, such as one with IPv6. But the answer
      // to a client of a published port must leave the way that its request came.
      const route = [ports.length > 0 ? "default" : this.#site.range, "via", gateway];
      const words = [`--net=${namespace}`, "ip", "route", "replace", ...route];
      // A container with NET_ADMIN can make this fail. Its link must be bound all the same.
      await run("nsenter", words).catch(() => "");
    }
    return (await claimLink(open, namespace, { address, mac })) ? "claimed" : "gone";
  }

  /** Deletes the files of the tasks that the node no longer has. */
  async sweep(containers: () => readonly ContainerSpec[]): Promise<void> {
    const names = await readdir(this.#files).catch(() => []);
    const kept = new Set<string>(containers().map(({ task }) => task));
    for (const name of names) if (!kept.has(name)) await rm(join(this.#files, name));
  }
}
