import type Docker from "dockerode";
import type { TaskId } from "../../state/ids.ts";
import type { EngineAddress } from "./address.ts";
import { CALL_MS, connect, statusOf, withTimeout } from "./client.ts";
import { overlayEndpoint } from "./network-options.ts";
import { NODE_LABEL, TASK_LABEL } from "./spec.ts";

const FOLDER_LABEL = "orch.overlay-folder";

/** The network of the engine through which a node's containers join the overlay. */
export interface Bridge {
  readonly network: string;
  readonly device: string;
  readonly subnet: string;
  readonly gateway: string;
  /** The interfaces through which packets from other nodes arrive. */
  readonly trusted: readonly string[];
  /** The folder of its node. Once that is gone, any node may remove the bridge. */
  readonly folder: string;
}

/** Manages the overlay's bridges on an engine. The methods throw the client's errors. */
export class Bridges {
  readonly #client: Docker;
  readonly #node: string;

  constructor(address: EngineAddress, node: string) {
    this.#client = connect(address);
    this.#node = node;
  }

  /** The folders of all nodes that have a bridge on this engine. */
  async folders(): Promise<readonly string[]> {
    return (await this.#list()).flatMap(({ Labels }) => Labels?.[FOLDER_LABEL] ?? []);
  }

  /** Creates the bridge, or replaces one with another subnet. Returns false if all was well. */
  async ensure({ network, device, subnet, gateway, trusted, folder }: Bridge): Promise<boolean> {
    const found = (await this.#list()).find(({ Name }) => Name === network);
    if (found?.IPAM?.Config?.[0]?.Subnet === subnet) return false;
    if (found !== undefined) await this.remove(network);
    await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.createNetwork({
        Name: network,
        CheckDuplicate: true,
        Driver: "bridge",
        EnableIPv6: false,
        IPAM: { Driver: "default", Config: [{ Subnet: subnet, Gateway: gateway }] },
        Options: {
          "com.docker.network.bridge.name": device,
          // Since version 28, Docker drops packets for containers from all other interfaces.
          "com.docker.network.bridge.trusted_host_interfaces": trusted.join(":"),
        },
        Labels: { [FOLDER_LABEL]: folder },
        abortSignal,
      }),
    );
    return true;
  }

  /** Removes a network, if it exists. Its containers keep running without it. */
  async remove(name: string): Promise<void> {
    const network = this.#client.getNetwork(name);
    try {
      const { Containers } = await withTimeout(CALL_MS, () => network.inspect());
      for (const Container of Object.keys(Containers ?? {}))
        await withTimeout(CALL_MS, () => network.disconnect({ Container, Force: true }));
      await withTimeout(CALL_MS, () => network.remove());
    } catch (error) {
      if (statusOf(error) !== 404) throw error;
    }
  }

  /**
   * Connects the running containers that were taken out of the network, and returns their number.
   * `addresses`: by task.
   */
  async reconnect(name: string, addresses: ReadonlyMap<string, string>): Promise<number> {
    let count = 0;
    for (const { Id, Labels, NetworkSettings } of await this.#running([])) {
      const address = addresses.get(Labels[TASK_LABEL] ?? "");
      if (address === undefined || name in NetworkSettings.Networks) continue;
      const end = { Container: Id, EndpointConfig: overlayEndpoint(address) };
      await withTimeout(CALL_MS, () => this.#client.getNetwork(name).connect(end));
      count += 1;
    }
    return count;
  }

  /** The file that stands for the network namespace of a task. Null if the task does not run. */
  async namespaceOf(task: TaskId): Promise<string | null> {
    const [found] = await this.#running([`${TASK_LABEL}=${task}`]);
    if (found === undefined) return null;
    const { NetworkSettings } = await withTimeout(CALL_MS, () =>
      this.#client.getContainer(found.Id).inspect(),
    );
    return NetworkSettings.SandboxKey;
  }

  #running(labels: readonly string[]): Promise<readonly Docker.ContainerInfo[]> {
    const filters = { label: [`${NODE_LABEL}=${this.#node}`, ...labels] };
    return withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listContainers({ filters, abortSignal }),
    );
  }

  #list(): Promise<readonly Docker.NetworkInspectInfo[]> {
    return withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listNetworks({ filters: { label: [FOLDER_LABEL] }, abortSignal }),
    );
  }
}
