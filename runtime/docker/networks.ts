import { createHash } from "node:crypto";
import type Docker from "dockerode";
import { z } from "zod";
import type { ContainerCreateOptions } from "dockerode";
import { pollUntil } from "../../io/waits.ts";
import { OrchError } from "../../lib/errors.ts";
import type { TaskId } from "../../state/ids.ts";
import { needsEngine, networkKey, networksOf } from "../../state/overlay/networks.ts";
import type { NetworkSpec } from "../../state/spec.ts";
import type { Attachment, ContainerSpec } from "../engine.ts";
import type { Owner } from "../owner.ts";
import { CALL_MS, isPodman, statusOf, textOf, withTimeout } from "./client.ts";
import { isOlder } from "./needs.ts";
import {
  type Endpoint,
  endpointSettings,
  externalMissing,
  networkOptions,
  networkRefused,
  overlayEndpoint,
  withEndpoints,
  withNameServer,
  withProxyNetwork,
} from "./network-options.ts";
import { ownLabels } from "./spec.ts";

/**
 * The networks in which the containers of one engine find each other by name. Each job has its own,
 * so two jobs with a service `db` never meet.
 */

const CLUSTER_LABEL = "orch.cluster";
const JOB_LABEL = "orch.job";
/** The first version of the API that creates a container in several networks. */
const MANY_NETWORKS_API = [1, 44] as const;
/** The wait before unused networks are removed. Many containers may be removed at the same time. */
const SWEEP_MS = 500;
/** The retry delay if the engine does not answer. */
const RETRY_MS = 30_000;
/** How long a call to the engine may take while the node ends. */
const CLOSE_MS = 2_000;

export class Networks {
  readonly #client: Docker;
  readonly #owner: Owner;
  /** How many containers are being created in each network. Such a network stays. */
  readonly #joining = new Map<string, number>();
  /** For each network that is being looked up or created, the name that it gets on the engine. */
  readonly #creating = new Map<string, Promise<string>>();
  /** For each container that has not started yet, a function that creates its missing networks. */
  readonly #unstarted = new Map<TaskId, () => Promise<void>>();
  #sweeping: Promise<void> = Promise.resolve();
  #timer: NodeJS.Timeout | null = null;

  constructor(client: Docker, owner: Owner) {
    this.#client = client;
    this.#owner = owner;
  }

  /**
   * Creates a container in its networks, and returns its id. Creates the networks that are missing.
   * Throws OrchError `engine-refused` if it cannot. `finish` has the last word on the options.
   */
  async createContainer(
    spec: ContainerSpec,
    query: Readonly<Record<string, string>>,
    options: ContainerCreateOptions,
    attachment: Attachment | undefined,
    finish: (options: ContainerCreateOptions) => ContainerCreateOptions,
  ): Promise<string> {
    if (attachment === undefined || spec.address === undefined)
      return this.#join(spec, networksOf(spec), (ends) =>
        this.#createIn(ends, query, finish(options)),
      );
    const networks: NetworkSpec[] = [];
    for (const network of networksOf(spec))
      if (needsEngine(network) || (await this.#isOperators(network))) networks.push(network);
    const settings = overlayEndpoint(spec.address, spec.options.macAddress);
    const labelled = withProxyNetwork(options, networks);
    const body = finish(withNameServer(labelled, attachment, networks.length > 0));
    return this.#join(spec, networks, (ends) =>
      this.#createIn([{ network: attachment.network, settings }, ...ends], query, body),
    );
  }

  /**
   * Calls `start`, and once more if the first start of a container misses a network. A sweep of any
   * node may have found that network unused just before the container was created, and the engine
   * protects only the networks of running containers.
   */
  async startContainer<Result>(task: TaskId, start: () => Promise<Result>): Promise<Result> {
    const restore = this.#unstarted.get(task);
    this.forget(task);
    try {
      return await start();
    } catch (error) {
      if (restore === undefined || !isLost(error)) throw error;
      // If that fails, so does the start, and the task gets a new container.
      await restore().catch(() => undefined);
      return start();
    }
  }

  /** Call this when a task's container is removed. */
  forget(task: TaskId): void {
    this.#unstarted.delete(task);
  }

  /** Whether the engine has a network of the name that the file gives, for other containers. */
  async #isOperators({ engineName }: NetworkSpec): Promise<boolean> {
    if (engineName === undefined) return false;
    return (await this.#containing(engineName)).some(
      ({ Name, Scope, Attachable }) => Name === engineName && (Scope === "local" || Attachable),
    );
  }

  async #join(
    spec: ContainerSpec,
    networks: readonly NetworkSpec[],
    create: (endpoints: readonly Endpoint[]) => Promise<Docker.Container>,
  ): Promise<string> {
    const names = networks.map((network) => networkKey(spec.job, network));
    for (const name of names) this.#joining.set(name, (this.#joining.get(name) ?? 0) + 1);
    try {
      await this.#sweeping;
      for (;;) {
        const endpoints: Endpoint[] = [];
        for (const network of networks) {
          const settings = endpointSettings(spec, network);
          endpoints.push({ network: await this.#ensure(spec, network), settings });
        }
        const container = await create(endpoints);
        if (await this.#areThere(endpoints)) {
          this.#unstarted.set(spec.task, async () => {
            for (const network of networks) await this.#ensure(spec, network);
          });
          return container.id;
        }
        // Another node has just removed a network, because nothing used it.
        await withTimeout(CALL_MS, () => container.remove({ force: true, v: true }));
      }
    } finally {
      for (const name of names) {
        const others = (this.#joining.get(name) ?? 1) - 1;
        if (others === 0) this.#joining.delete(name);
        else this.#joining.set(name, others);
      }
    }
  }

  async #createIn(
    endpoints: readonly Endpoint[],
    query: Readonly<Record<string, string>>,
    options: ContainerCreateOptions,
  ): Promise<Docker.Container> {
    const atOnce = endpoints.length > 1 && (await this.#takesOne()) ? 1 : endpoints.length;
    // Pass query and body separately. Otherwise the client also puts the body, with its secrets,
    // into the URL.
    const request = { _query: query, _body: withEndpoints(options, endpoints.slice(0, atOnce)) };
    const container = await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.createContainer({ ...request, abortSignal }),
    );
    try {
      for (const { network, settings } of endpoints.slice(atOnce)) {
        const end = { Container: container.id, EndpointConfig: settings };
        await withTimeout(CALL_MS, () => this.#client.getNetwork(network).connect(end));
      }
    } catch (error) {
      await withTimeout(CALL_MS, () => container.remove({ force: true, v: true }));
      throw error;
    }
    return container;
  }

  async #areThere(endpoints: readonly Endpoint[]): Promise<boolean> {
    const found = await Promise.all(endpoints.map(({ network }) => this.#exists(network)));
    return !found.includes(false);
  }

  /** Whether the engine accepts only one network when it creates a container. */
  async #takesOne(): Promise<boolean> {
    const { ApiVersion: version } = await withTimeout(CALL_MS, () => this.#client.version());
    return isOlder(version, MANY_NETWORKS_API);
  }

  /** Removes the cluster's networks that no container uses, after a moment. */
  sweepSoon(afterMs: number = SWEEP_MS): void {
    if (this.#timer !== null) return;
    this.#timer = setTimeout(() => {
      this.#timer = null;
      this.#sweeping = this.#sweep().catch(() => this.sweepSoon(RETRY_MS));
    }, afterMs);
    this.#timer.unref();
  }

  /** Cancels the timer, and removes unused networks now if the engine answers quickly. */
  async close(): Promise<void> {
    await this.#sweeping;
    if (this.#timer === null) return;
    clearTimeout(this.#timer);
    await this.#sweep(CLOSE_MS).catch(() => undefined);
  }

  /** Creates the network if it does not exist. Returns its name on the engine. */
  #ensure(spec: ContainerSpec, network: NetworkSpec): Promise<string> {
    const name = networkKey(spec.job, network);
    const key = network.engineName ?? `${spec.job} ${name}`;
    const known = this.#creating.get(key);
    if (known !== undefined) return known;
    const creating = this.#find(spec, network, name).finally(() => this.#creating.delete(key));
    this.#creating.set(key, creating);
    return creating;
  }

  async #find(spec: ContainerSpec, network: NetworkSpec, name: string): Promise<string> {
    const listed = await this.#containing(name);
    const isFree = (wanted: string): boolean => listed.every(({ Name }) => Name !== wanted);
    if (network.isExternal === true && isFree(name))
      throw new OrchError(externalMissing(name, spec));
    // A name that the user has chosen is meant to be shared.
    const isBorrowed = spec.oneOff !== undefined && name === `${spec.job}_${network.name}`;
    // A one-off command follows its service into a network of Compose that a take-over has kept.
    const isThere = network.engineName !== undefined && !isFree(name);
    if (isThere && (!isBorrowed || (await this.#isUsed(name)))) return name;
    // Another cluster or Docker Compose may have the name. So may another job: `a_b_c` is the
    // network `b_c` of job `a`, and the network `c` of job `a_b`.
    const { clusterId } = this.#owner;
    const namesIn = (cluster: string): readonly string[] => {
      const longer = `${name}.${cluster.slice(-8)}`;
      return [name, longer, `${longer}.${spec.job}`];
    };
    for (const { Name, Labels } of listed) {
      const cluster = Labels?.[CLUSTER_LABEL] ?? "";
      if (Labels?.[JOB_LABEL] !== spec.job || !namesIn(cluster).includes(Name)) continue;
      if (cluster === clusterId || (await this.#isUsed(Name))) return Name;
    }
    const own = namesIn(clusterId).find(isFree);
    if (own === undefined) throw new OrchError(networkRefused(name, "the name is taken", spec));
    return (await this.#create(spec, network, own)) ? own : this.#find(spec, network, name);
  }

  /**
   * Whether this node has containers in a network, including those from before a cluster recovery.
   */
  async #isUsed(name: string): Promise<boolean> {
    const filters = { network: [name], label: ownLabels(this.#owner, null) };
    const found = await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listContainers({ all: true, filters, abortSignal }),
    );
    return found.length > 0;
  }

  /** The networks whose names contain this text. */
  #containing(name: string): Promise<readonly Docker.NetworkInspectInfo[]> {
    const filters = { name: [name] };
    return withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listNetworks({ filters, abortSignal }),
    );
  }

  async #exists(name: string): Promise<boolean> {
    return (await this.#containing(name)).some(({ Name }) => Name === name);
  }

  /** Returns false if somebody else has just created a network of this name. */
  async #create(spec: ContainerSpec, network: NetworkSpec, name: string): Promise<boolean> {
    const labels = { [CLUSTER_LABEL]: this.#owner.clusterId, [JOB_LABEL]: spec.job };
    const bridge = bridgeName(await this.#folder(), name);
    const options = networkOptions(network, name, { labels, bridge });
    try {
      await withTimeout(CALL_MS, (abortSignal) =>
        this.#client.createNetwork({ ...options, abortSignal }),
      );
      return true;
    } catch (error) {
      if (statusOf(error) === null) throw error;
      if (isTaken(error) && (await this.#appears(name))) return false;
      throw new OrchError(networkRefused(name, textOf(error), spec), error);
    }
  }

  /** The engine's data folder. It is unique among the engines of a machine. */
  async #folder(): Promise<string> {
    // Podman may need many seconds to answer this.
    if (await isPodman(this.#client)) return "podman";
    const info: unknown = await withTimeout(CALL_MS, () => this.#client.info());
    return z.object({ DockerRootDir: z.string().default("") }).parse(info).DockerRootDir;
  }

  /** Waits for a network that another node on this engine is creating. */
  async #appears(name: string): Promise<boolean> {
    return pollUntil(() => this.#exists(name), CALL_MS, 50);
  }

  async #sweep(limitMs: number = CALL_MS): Promise<void> {
    const filters = { label: [`${CLUSTER_LABEL}=${this.#owner.clusterId}`] };
    const own = await withTimeout(limitMs, (abortSignal) =>
      this.#client.listNetworks({ filters, abortSignal }),
    );
    for (const { Id, Name } of own) {
      // Stopped containers count too, although the engine would remove their network.
      const containers = await withTimeout(limitMs, (abortSignal) =>
        this.#client.listContainers({ all: true, filters: { network: [Name] }, abortSignal }),
      );
      if (containers.length > 0 || this.#isJoined(Name)) continue;
      await withTimeout(limitMs, (abortSignal) =>
        this.#client.getNetwork(Id).remove({ abortSignal }),
      ).catch(() => undefined);
    }
  }

  #isJoined(name: string): boolean {
    return [...this.#joining.keys()].some((key) => name === key || name.startsWith(`${key}.`));
  }
}

/**
 * Returns the name of a network's bridge. The engine may create two networks of the same name at
 * the same moment, but never two with the same bridge. The name depends on the engine's folder,
 * because several engines may share a machine.
 */
function bridgeName(folder: string, network: string): string {
  const hash = createHash("sha256").update(`${folder} ${network}`).digest("hex");
  return `orch-${hash.slice(0, 10)}`;
}

/** The status is not always 404 if the network goes in the middle of a start. */
function isLost(error: unknown): boolean {
  return /network.*(?:not found|does not exist)|no such network/iu.test(textOf(error));
}

function isTaken(error: unknown): boolean {
  return statusOf(error) === 409 || /same bridge name/u.test(textOf(error));
}
