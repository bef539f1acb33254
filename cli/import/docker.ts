import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import type { RunningContainer } from "../../compose/swarm/shape.ts";
import { parseAnswer } from "../boundary.ts";
import { newPool, type RequestPool } from "../client/undici.ts";
import { usageError } from "../errors.ts";
import type { Inventory, Network, Orch, OrchNode, Service, Spec, Swarm } from "./shapes.ts";

/** The config that exists in Swarm while an import moves services. */
export const LOCK_CONFIG = "orch-import-lock";
const CALL_MS = 60_000;
const MAX_UPDATE_TRIES = 5;

/** A client of the Docker API, for both Swarm and orch. All methods throw OrchError. */
export class Docker {
  readonly address: string;
  readonly #pool: RequestPool;

  constructor(address: string) {
    this.address = address;
    const socketPath = /^(?:unix:\/\/)?(\/.+)$/.exec(address)?.[1];
    if (socketPath !== undefined)
      this.#pool = newPool("http://localhost", { connect: { socketPath } });
    else if (/^tcp:\/\/[^/]+:\d+$/.test(address) && URL.canParse(address))
      this.#pool = newPool(address.replace("tcp", "http"), {});
    else {
      const hint =
        "Write unix:///path/to/docker.sock, or tcp://host:port for an engine without TLS.";
      throw usageError(`Invalid address "${address}"`, hint);
    }
  }

  /** Names no API version, because an older one would drop fields of the specs. */
  async call<Body>(method: "GET" | "POST" | "DELETE", path: string, body?: object): Promise<Body> {
    const [status, text] = await this.#pool
      .request({
        method,
        path,
        headers: { "content-type": "application/json" },
        body: body === undefined ? null : JSON.stringify(body),
        signal: AbortSignal.timeout(CALL_MS),
      })
      .then(async (response) => [response.statusCode, await response.body.text()] as const)
      .catch((error: unknown) => {
        const message = `Cannot reach ${this.address}: ${messageOf(error)}`;
        throw new OrchError(
          fault("unreachable", message, "Run this command as root on a manager of the Swarm."),
        );
      });
    if (status < 300 && /^(?:[[{]|$)/.test(text)) return parseAnswer<Body>(text || "null");
    const reason = text.startsWith("{") ? parseAnswer<{ message?: string }>(text).message : null;
    const message = `${this.address} has refused ${method} ${path}: ${reason ?? `status ${status}`}`;
    throw new OrchError(fault(status === 404 ? "not-found" : "engine-refused", message, ""));
  }

  /** Returns null if there is no such thing. */
  find<Body>(path: string): Promise<Body | null> {
    return this.call<Body>("GET", path).catch((error: unknown) => {
      if (error instanceof OrchError && error.fault.code === "not-found") return null;
      throw error;
    });
  }

  async service(name: string): Promise<Service | null> {
    const found = await this.find<Service>(`/services/${name}`);
    // A short name, such as `db`, may also be the beginning of another service's id.
    return found?.Spec.Name === name ? found : null;
  }

  /** Changes the present spec of a service, unless `change` returns null. */
  async update(id: string, change: (spec: Spec) => Spec | null): Promise<void> {
    for (let tries = 1; ; tries++) {
      const old = await this.call<Service>("GET", `/services/${id}`);
      const spec = change(old.Spec);
      if (spec === null) return;
      try {
        return await this.call("POST", `/services/${id}/update?version=${old.Version.Index}`, spec);
      } catch (error) {
        if (tries === MAX_UPDATE_TRIES || !messageOf(error).includes("out of sequence"))
          throw error;
      }
    }
  }

  async inventory(): Promise<Inventory> {
    return {
      services: await this.call("GET", "/services"),
      networks: await this.call("GET", "/networks"),
      configs: await this.call("GET", "/configs"),
      secrets: await this.call("GET", "/secrets"),
    };
  }

  close(): Promise<void> {
    return this.#pool.destroy();
  }
}

/** Asks nodes of orch what their engines run. Leaves out the nodes that cannot tell. */
export async function readContainers(
  orch: Docker,
  nodes: readonly OrchNode[],
): Promise<Orch["containers"]> {
  const found = new Map<string, readonly RunningContainer[]>();
  await Promise.allSettled(
    nodes
      .filter(({ status }) => status !== "down" && status !== "left")
      .map(async ({ id }) => found.set(id, await orch.call("GET", `/orch/nodes/${id}/containers`))),
  );
  return found;
}

export async function readOrch(orch: Docker, nodes: readonly OrchNode[]): Promise<Orch> {
  return { ...(await orch.inventory()), nodes, containers: await readContainers(orch, nodes) };
}

export async function readSwarm(from: Docker): Promise<Swarm> {
  const inventory = await from.inventory();
  const networks = [...inventory.networks];
  for (const { Spec: spec } of inventory.services) {
    // The list lacks Swarm's own ids of the networks `host` and `bridge`.
    for (const { Target } of spec.TaskTemplate.Networks ?? spec.Networks ?? [])
      if (!networks.some(({ Id }) => Id === Target))
        networks.push({ ...(await from.call<Network>("GET", `/networks/${Target}`)), Id: Target });
  }
  return {
    ...inventory,
    networks,
    configs: inventory.configs.filter((each) => each.Spec.Name !== LOCK_CONFIG),
    nodes: await from.call("GET", "/nodes"),
    tasks: await from.call("GET", "/tasks"),
  };
}

/** Returns the id of the node in Swarm. Throws OrchError if it is not a manager. */
export async function requireManager(from: Docker): Promise<string> {
  const refusal = (what: string): OrchError =>
    new OrchError(
      fault(
        "invalid",
        `${from.address} is ${what}`,
        "Run this command on a manager of the Swarm, or name its Docker socket with --from.",
      ),
    );
  const version = await from.call<{ Components?: { Name: string }[] }>("GET", "/version");
  if (version.Components?.some(({ Name }) => Name === "orch"))
    throw refusal("orch itself, and not a Swarm");
  const info = await from.call<{
    Swarm?: { NodeID: string; LocalNodeState: string; ControlAvailable: boolean };
  }>("GET", "/info");
  if (info.Swarm?.LocalNodeState !== "active") throw refusal("not an active member of a Swarm");
  if (!info.Swarm.ControlAvailable) throw refusal("a worker, which cannot list the services");
  return info.Swarm.NodeID;
}
