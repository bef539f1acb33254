import type Docker from "dockerode";
import type { EngineAddress } from "./address.ts";
import { CALL_MS, connect, statusOf, withTimeout } from "./client.ts";
import { isOlder } from "./needs.ts";
import { overlayEndpoint } from "./network-options.ts";
import { NODE_LABEL, TASK_LABEL } from "./spec.ts";

const FOLDER_LABEL = "orch.overlay-folder";
/**
 * Since version 28, Docker drops all packets for ports that it has not published itself. The
 * overlay's own firewall guards this bridge instead.
 */
const GUARDING_API = [1, 48] as const;
const MODE_OPTION = "com.docker.network.bridge.gateway_mode_ipv4";
const UNGUARDED = { [MODE_OPTION]: "nat-unprotected" };

/** The network of the engine through which a node's containers join the overlay. */
export interface Bridge {
  readonly network: string;
  readonly device: string;
  readonly subnet: string;
  readonly gateway: string;
  /** The folder of its node. Once that is gone, any node may remove the bridge. */
  readonly folder: string;
}

/** A running container that should be on the bridge. */
export interface Member {
  /** The file that stands for its network namespace. */
  readonly namespace: string;
  readonly pid: number;
  /** Null if somebody has taken the container off the bridge. */
  readonly mac: string | null;
  /** Whether it is in other networks of the engine too. */
  readonly hasOthers: boolean;
}

/** A bridge from before an upgrade to Docker 28 does not fit, because it would be guarded. */
export function bridgeFits(
  { IPAM, Options }: Pick<Docker.NetworkInspectInfo, "IPAM" | "Options">,
  subnet: string,
  api: string,
): boolean {
  const isOpen = isOlder(api, GUARDING_API) || Options?.[MODE_OPTION] !== undefined;
  return isOpen && IPAM?.Config?.[0]?.Subnet === subnet;
}

/** Manages the overlay's bridges on an engine. The methods throw the client's errors. */
export class Bridges {
  readonly #client: Docker;
  readonly #node: string;
  #api: string | null = null;

  constructor(address: EngineAddress, node: string) {
    this.#client = connect(address);
    this.#node = node;
  }

  /** The folders of all nodes that have a bridge on this engine. */
  async folders(): Promise<readonly string[]> {
    return (await this.#list()).flatMap(({ Labels }) => Labels?.[FOLDER_LABEL] ?? []);
  }

  /** Creates the bridge, or replaces one that no longer fits. Returns false if all was well. */
  async ensure({ network, device, subnet, gateway, folder }: Bridge): Promise<boolean> {
    const found = (await this.#list()).find(({ Name }) => Name === network);
    this.#api ??= (await withTimeout(CALL_MS, () => this.#client.version())).ApiVersion;
    const api = this.#api;
    if (found !== undefined && bridgeFits(found, subnet, api)) return false;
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
          ...(isOlder(api, GUARDING_API) ? {} : UNGUARDED),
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

  /** The engine's ids of the node's running containers, by task. */
  async running(): Promise<ReadonlyMap<string, string>> {
    const filters = { label: [`${NODE_LABEL}=${this.#node}`] };
    const found = await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listContainers({ filters, abortSignal }),
    );
    return new Map(found.map(({ Id, Labels }) => [Labels[TASK_LABEL] ?? "", Id]));
  }

  /** Null if the container has ended. */
  async inspect(id: string, network: string): Promise<Member | null> {
    const { State, NetworkSettings } = await withTimeout(CALL_MS, () =>
      this.#client.getContainer(id).inspect(),
    );
    if (!State.Running) return null;
    const { SandboxKey: namespace, Networks } = NetworkSettings;
    const mac = Networks[network]?.MacAddress.toLowerCase() ?? null;
    const hasOthers = Object.keys(Networks).some((name) => name !== network);
    return { namespace, pid: State.Pid, mac, hasOthers };
  }

  async connect(id: string, network: string, address: string): Promise<void> {
    const end = { Container: id, EndpointConfig: overlayEndpoint(address) };
    await withTimeout(CALL_MS, () => this.#client.getNetwork(network).connect(end));
  }

  #list(): Promise<readonly Docker.NetworkInspectInfo[]> {
    return withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listNetworks({ filters: { label: [FOLDER_LABEL] }, abortSignal }),
    );
  }
}
