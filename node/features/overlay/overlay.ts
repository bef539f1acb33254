import { existsSync } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { isIP } from "node:net";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import type { Bridges, Member } from "../../../runtime/docker/bridges.ts";
import type { EnginePresence } from "../../../runtime/docker/presence.ts";
import type { Attachment, ContainerSpec } from "../../../runtime/engine.ts";
import { onPulse, PULSE_EARLY_MS } from "../../../runtime/pulse.ts";
import { same } from "../../../state/equal.ts";
import type { NodeId, TaskId } from "../../../state/ids.ts";
import { Directory } from "../../../state/overlay/directory.ts";
import { type FirewallFacts, type OverlayFacts, portName } from "../../../state/overlay/rows.ts";
import type { ChangingFacts, Effect, NodeInput } from "../../core/effect.ts";
import { MAX_YIELDED } from "../../../state/schemas/overlay/overlay.ts";
import { Repeated } from "../../../io/repeated.ts";
import { hasProgram } from "./command.ts";
import { DataPlane } from "./data-plane.ts";
import { readConnections } from "./drain/connections.ts";
import { awaitRequests, type Draining } from "./drain/drain.ts";
import { EngineSettingsReader } from "./engine-settings.ts";
import { checkFirewall } from "./firewall/firewall.ts";
import { dismantle, markTunnel, removeLeftovers } from "./leftovers.ts";
import { PendingRows } from "./pending-rows.ts";
import { machineRoutes } from "./range.ts";
import {
  engineObstacle,
  type Obstacle,
  obstacle,
  type OverlaySettings,
  programObstacle,
  routeObstacle,
  settingsObstacle,
  tunnelPort,
} from "./requirements.ts";
import { loadRows, saveRows } from "./saved-rows.ts";
import { kernelNames, type Site, tagOf } from "./site.ts";
import { openDevice } from "./tunnel/device.ts";
import { loadTunnelKey } from "./tunnel/keys.ts";
import type { PeerStatus } from "./tunnel/tunnel.ts";
import { findListeners, type Listener } from "./listeners.ts";
import { YieldedPorts } from "./yielded-ports.ts";

/** How often damage in the kernel is repaired, or a node without the overlay tries again. */
const CHECK_MS = 4_000;
const RETRY_MS = 500;
const SAVED_ROWS_MS = 3_000;
/**
 * A change is saved soon, because a node that restarts without a manager goes back to the saved
 * rows. Each save writes all rows, so it waits this long for each of them, up to CHECK_MS.
 */
const SAVE_EACH_MS = 1;
/** How long a new node waits for its rows before it says that it is ready. */
const FIRST_ROWS_MS = 5_000;

export interface OverlayParts {
  readonly node: NodeId;
  readonly dataDir: string;
  readonly settings: OverlaySettings;
  readonly ownPorts?: FirewallFacts["ownPorts"];
  readonly log: (line: string) => void;
}

/** What the overlay needs from the running node. */
export interface OverlayHost {
  deliver(input: NodeInput): void;
  containers(): readonly ContainerSpec[];
  readonly node?: { readonly featureLevel: number };
}

export interface OverlayStatus {
  readonly facts: OverlayFacts;
  /** Whether the tunnel is run by wireguard-go, which is much slower than the kernel. */
  readonly isUserspace: boolean;
  readonly peers: readonly PeerStatus[];
  readonly ports: readonly string[];
  readonly refusedPorts: readonly { readonly port: string; readonly reason: string }[];
  readonly error: string | null;
}

type Chore = "links" | "rows" | "ports";

type Standing =
  | Obstacle
  | { readonly kind: "on"; readonly publicKey: string; readonly isUserspace: boolean };

/**
 * This node's part of the overlay: it finds out whether the node can carry it, and brings the rows
 * that the manager sends into the kernel. See decision 0042.
 */
export class Overlay {
  readonly directory: Directory = new Directory();
  readonly yielded: YieldedPorts;
  readonly #parts: OverlayParts;
  readonly #tag: string;
  readonly #folder: string;
  readonly #port: number;
  readonly #engineSettings: EngineSettingsReader;
  readonly #pending: PendingRows = new PendingRows();
  /** The directory and the firewall change only here, one step after the other. */
  readonly #rounds: Repeated = new Repeated(() => this.#round(), onPulse);
  /** The engine and the disk may be slow, so their work must not delay a change of the tables. */
  readonly #linking: Repeated = this.#chore("links", () => this.#tendLinks());
  readonly #saving: Repeated = this.#chore("rows", () => this.#save());
  readonly #failures: Record<Chore, string | null> = { links: null, rows: null, ports: null };
  readonly #settled: PromiseWithResolvers<void> = Promise.withResolvers();
  /** Saves the ports left to other programs. Inside a round, that would delay every change. */
  readonly #yielding: Repeated = this.#chore("ports", () =>
    this.yielded.note([...(this.#plane?.agent.refusedPorts.keys() ?? [])]),
  );
  #standing: Standing = obstacle("it is starting", "");
  #host: OverlayHost | null = null;
  #plane: DataPlane | null = null;
  #engine: EnginePresence | null = null;
  #bridges: Bridges | null = null;
  #told: ChangingFacts | null = null;
  #follower: () => Promise<void> = () => Promise.resolve();
  #received = -1;
  #applied = -1;
  #checkAtMs = 0;
  #hasNewLinks = false;
  /** Whether an engine has appeared that cannot join the overlay. */
  #isEngineUnfit = false;
  #isSaved = true;

  constructor(parts: OverlayParts) {
    this.#parts = parts;
    this.#engineSettings = new EngineSettingsReader(parts.log);
    this.#tag = tagOf(parts.node);
    this.#folder = join(parts.dataDir, "overlay", this.#tag);
    this.#port = tunnelPort(parts.settings.listen);
    this.yielded = new YieldedPorts({
      folder: this.#folder,
      findListeners: (ports) => this.#lastingListeners(ports),
      subnet: () => this.site?.subnet,
      endingContainers: () => this.#endingContainers().catch(() => []),
      onChange: () => this.#rounds.now().then(() => this.#plane?.synced()),
    });
  }

  get facts(): OverlayFacts {
    if (this.#standing.kind === "off") return this.#standing;
    const own = this.#plane?.tunnel ?? this.directory.peers.get(this.#parts.node);
    const { publicKey } = this.#standing;
    const yielded = [...this.yielded.programs].map(([port, program]) => ({ port, program }));
    return {
      kind: "on",
      publicKey,
      port: this.#port,
      unreachable: own?.unreachable ?? [],
      ...(yielded.length > 0 && { yielded: yielded.slice(-MAX_YIELDED) }),
    };
  }

  /** Null while the node has no subnet, or does not carry the overlay. */
  get site(): Site | null {
    return this.#plane?.site ?? null;
  }

  /** Checks the machine and opens the tunnel, so that `facts` is true. Never throws. */
  async open(engine: EnginePresence | null): Promise<void> {
    const lasting = settingsObstacle(this.#parts.settings);
    if (lasting !== null && !existsSync(this.#folder)) return this.#stand(lasting);
    await this.useEngine(engine);
    if (lasting !== null) return this.remove().then(() => this.#stand(lasting));
    const saved = loadRows(this.#folder);
    if (saved !== null) this.directory.apply(saved, true);
    return this.#stand(await this.#examine());
  }

  /** Call this whenever the engine has appeared or gone away. */
  async useEngine(engine: EnginePresence | null): Promise<void> {
    this.#engine = engine;
    this.#bridges = null;
    if (engine?.kind !== "there") return;
    this.#isEngineUnfit = this.#standing.kind === "on" && engineObstacle(engine) !== null;
    if (settingsObstacle(this.#parts.settings) === null && engineObstacle(engine) === null)
      await this.#readEngineSettings();
    const { Bridges } = await import("../../../runtime/docker/bridges.ts");
    if (this.#engine === engine) this.#bridges = new Bridges(engine.address, this.#parts.node);
    // An engine that starts puts its own rules before ours.
    this.#checkAtMs = 0;
    if (this.#host !== null) await this.#rounds.now();
  }

  /** Begins the work. Resolves when the node has built its part or knows why not, or after 5 s. */
  async start(host: OverlayHost): Promise<void> {
    if (settingsObstacle(this.#parts.settings) !== null) return;
    this.#host = host;
    for (const each of [this.#linking, this.#saving]) void each.now();
    // The kernel may have newer rows than the disk, so the manager gets a moment to send them.
    const waitMs = this.directory.range === null ? 0 : SAVED_ROWS_MS;
    setTimeout(() => void this.#rounds.now(), waitMs).unref();
    await Promise.race([this.#settled.promise, delay(FIRST_ROWS_MS, null, { ref: false })]);
  }

  update({ change, full, revision }: Extract<Effect, { kind: "overlay" }>): void {
    if (this.#host === null) return;
    this.#pending.add(change, full);
    this.#received = revision;
    void this.#rounds.now();
  }

  /**
   * `follower` is called whenever the directory or the silent nodes may have changed. The manager
   * learns that this node has the rows only when it has resolved. It must not throw.
   */
  follow(follower: () => Promise<void>): void {
    this.#follower = follower;
  }

  /** Whether `prepare` must be called before this container is created or started. */
  concerns({ address }: ContainerSpec): boolean {
    return address !== undefined || (this.#plane !== null && this.#applied < this.#received);
  }

  /**
   * Waits until the tables have all rows so far, and returns how the container joins the overlay.
   * Undefined if it has no address. Throws OrchError `engine-unavailable`.
   */
  async prepare(container: ContainerSpec): Promise<Attachment | undefined> {
    const { address, slot, task } = container;
    if (address !== undefined) await this.#readEngineSettings();
    if (this.#host !== null) await this.#rounds.now();
    await this.#plane?.synced();
    if (address === undefined) return undefined;
    try {
      const [standing, plane, bridges] = [this.#standing, this.#plane, this.#bridges];
      if (standing.kind === "off") throw new Error(standing.reason);
      if (bridges === null) throw new Error("its engine does not answer");
      if (plane === null || !this.directory.endpoints.has(task))
        throw new Error("the manager has not sent the task's address yet");
      const isNew = await plane.attachments.ensureBridge(bridges);
      if (isNew || plane.firewall.isBound(address)) await this.#bindLinks();
      if (plane.error !== null) throw new Error(plane.error);
      return await plane.attachments.provide(container, this.#engineSettings.dns);
    } catch (error) {
      const message = `The node cannot connect ${slot} to the overlay: ${messageOf(error)}`;
      const hint = "Run `orch node inspect` for that node.";
      throw new OrchError(fault("engine-unavailable", message, hint, { task }), error);
    }
  }

  /** Call this after each start of a container. */
  started(container: ContainerSpec): void {
    if (container.address === undefined) return;
    this.#plane?.attachments.forgetLinks();
    void this.#linking.now();
  }

  /** Call this before a container is stopped: see `awaitRequests`. */
  drain(containerId: string, draining: Draining): Promise<void> {
    const { network } = kernelNames(this.#tag);
    let member: Member | null = null;
    return awaitRequests(draining, {
      directory: this.directory,
      log: this.#parts.log,
      connections: async () => {
        // The rows that came with the stop may not have reached this node's own proxy yet.
        if (member === null && this.#applied < this.#received) {
          await this.#rounds.now();
          await this.#follower();
        }
        member ??= (await this.#bridges?.inspect(containerId, network)) ?? null;
        return member === null ? [] : readConnections(member);
      },
    });
  }

  async status(): Promise<OverlayStatus> {
    const refused = [...(this.#plane?.agent.refusedPorts ?? [])];
    const { links } = this.#failures;
    return {
      facts: this.facts,
      isUserspace: this.#standing.kind === "on" && this.#standing.isUserspace,
      peers: (await this.#plane?.tunnel.status()) ?? [],
      ports: (await this.#plane?.firewall.readPorts()) ?? [],
      refusedPorts: refused.map(([port, reason]) => ({ port, reason })),
      error: this.#plane?.error ?? (links && `the links of containers cannot be updated: ${links}`),
    };
  }

  /** What the name server answers to the task with the address `caller`. Null: no such name. */
  async lookup(caller: string, name: string): Promise<readonly string[] | null> {
    return (await this.#plane?.agent.lookup(caller, name)) ?? null;
  }

  /** Where the kernel sends connections to a service address. Null if it has no rule for it. */
  async targets(address: string): Promise<readonly string[] | null> {
    return (await this.#plane?.firewall.readTargets(address)) ?? null;
  }

  /** The published ports that the agent holds, by `portName`. */
  get heldPorts(): ReadonlySet<string> {
    return this.#plane?.agent.heldPorts ?? new Set();
  }

  /** The nodes whose tunnel does not answer. */
  get silent(): ReadonlySet<NodeId> {
    return this.#plane?.tunnel.silent ?? new Set();
  }

  /** The file of a task's network namespace. Null if its container does not run. */
  async namespaceOf(task: TaskId): Promise<string | null> {
    const id = (await this.#bridges?.running())?.get(task);
    if (id === undefined) return null;
    return (await this.#bridges?.inspect(id, kernelNames(this.#tag).network))?.namespace ?? null;
  }

  /** Whether a node answers through the tunnel now. */
  async probe(node: NodeId): Promise<boolean> {
    return (await this.#plane?.tunnel.probe(node)) ?? false;
  }

  /** Ends the work. The kernel keeps its tables, so traffic goes on. */
  async close(): Promise<void> {
    this.#host = null;
    this.#plane?.agent.stopStarting();
    for (const each of [this.#rounds, this.#linking, this.#saving, this.#yielding]) each.stop();
    await Promise.all([this.#rounds.now(), this.#saving.now()]);
    await this.#save().catch(() => undefined);
    await this.#plane?.close();
    this.#plane = null;
  }

  /** Ends the work, and removes everything from the machine. Never throws. */
  async remove(): Promise<void> {
    await this.close();
    if (!existsSync(this.#folder)) return;
    await this.#dismantle();
    await rm(this.#folder, { recursive: true, force: true }).catch(() => undefined);
  }

  async #dismantle(): Promise<void> {
    await this.#plane?.close();
    this.#plane = null;
    await dismantle(this.#folder, this.#bridges).catch((error: unknown) =>
      this.#parts.log(`The overlay could not be removed completely: ${messageOf(error)}`),
    );
  }

  async #readEngineSettings(): Promise<void> {
    const engine = this.#engine;
    if (engine?.kind === "there" && engine.address.kind === "socket")
      await this.#engineSettings.refresh(engine.address.path);
  }

  /** An old task of this node gives up its host port by itself, and so does an imported Swarm. */
  async #lastingListeners(ports: readonly string[]): Promise<readonly Listener[]> {
    // Below this level, `orch run` could not learn which nodes to ask again.
    if (this.#host === null || (this.#host.node?.featureLevel ?? 0) < 5) return [];
    const passing = [
      ...this.#host.containers().flatMap((each) => each.ports.filter((port) => !port.isIngress)),
      ...[...this.directory.services.values()].flatMap((row) => (row.takenPorts ? row.ports : [])),
    ].map(portName);
    const lasting = ports.filter((port) => !passing.includes(port));
    return lasting.length === 0 ? [] : findListeners(this, lasting);
  }

  /** A task in the host's network ends if it is not assigned, or its service publishes ports. */
  async #endingContainers(): Promise<readonly string[]> {
    const running = [...((await this.#bridges?.running()) ?? [])];
    const { services } = this.directory;
    const staying = new Set<string>(
      (this.#host?.containers() ?? [])
        .filter(({ job, service }) => !services.get(`${job}.${service}`)?.ports.length)
        .map(({ task }) => task),
    );
    return running.flatMap(([task, id]) => (staying.has(task) ? [] : id));
  }

  #bindLinks(): Promise<void> {
    this.#hasNewLinks = true;
    return this.#rounds.now();
  }

  async #examine(): Promise<Standing> {
    const [tag, folder] = [this.#tag, this.#folder];
    try {
      const missing = programObstacle() ?? engineObstacle(this.#engine);
      if (missing !== null) return missing;
      for (const left of await removeLeftovers(folder, this.#bridges))
        this.#parts.log(`Removed the interfaces and rules of the earlier node in ${left}`);
      const overlap = await this.#overlap();
      if (overlap !== null) return overlap;
      const lack = await checkFirewall();
      if (lack !== null) return obstacle(lack, "Use a kernel with nftables, NAT and VXLAN.");
      await mkdir(folder, { recursive: true, mode: 0o700 });
      const publicKey = await loadTunnelKey(folder);
      const { isUserspace } = await openDevice({ tag, folder, port: this.#port });
      await markTunnel(folder);
      return { kind: "on", publicKey, isUserspace };
    } catch (error) {
      return obstacle(messageOf(error), "The node tries again by itself.");
    }
  }

  async #overlap(): Promise<Obstacle | null> {
    const { range, peers } = this.directory;
    if (range === null) return null;
    const routes = await machineRoutes();
    // A route that appears later must not end an overlay that tasks already use.
    if (routes.some(({ device }) => device.endsWith(this.#tag))) return null;
    return routeObstacle(routes, range, [...peers.values()]);
  }

  #stand(standing: Standing): void {
    if (same(standing, this.#standing)) return;
    this.#standing = standing;
    if (standing.kind === "off") {
      this.#parts.log(`This node has no overlay, because ${standing.reason}. ${standing.hint}`);
      return;
    }
    const slow = ". The kernel has no WireGuard, so the much slower wireguard-go runs the tunnel";
    this.#parts.log(`The overlay uses UDP port ${this.#port}${standing.isUserspace ? slow : ""}`);
    if (!hasProgram("conntrack"))
      this.#parts.log(
        "Install `conntrack`. Without it, clients may keep sending to tasks that are gone",
      );
  }

  async #round(): Promise<number> {
    const revision = this.#received;
    const changed = this.#pending.moveTo(this.directory);
    if (changed.peers.length + changed.services.length + changed.endpoints.length > 0) {
      const { peers, services, endpoints } = this.directory;
      this.#isSaved = false;
      this.#saving.runWithin((peers.size + services.size + endpoints.size) * SAVE_EACH_MS);
    }
    const isDue = performance.now() >= this.#checkAtMs;
    if (isDue) this.#checkAtMs = performance.now() + CHECK_MS;
    if (isDue && this.#standing.kind === "off") this.#stand(await this.#examine());
    await this.#followSite();
    const plane = this.#plane;
    plane?.agent.useEngineDns(this.#engineSettings.dns);
    await plane?.sync(changed);
    if (plane?.agent.refusedPorts.size) void this.#yielding.now();
    void this.#confirm(plane, revision);
    if (this.#hasNewLinks) {
      this.#hasNewLinks = false;
      await plane?.bindLinks();
    }
    if (isDue) await plane?.repair().then(() => void this.#linking.now());
    this.#tell();
    if (plane !== null || this.#standing.kind === "off") this.#settled.resolve();
    if ((plane?.error ?? null) !== null) return RETRY_MS;
    return Math.max(0, this.#checkAtMs - performance.now()) + PULSE_EARLY_MS;
  }

  #tell(): void {
    const filter = this.#plane?.firewall.filter.facts;
    const engineBindings = this.#engineSettings.publishing?.bindings;
    const facts = {
      overlay: this.facts,
      ...(filter && { firewall: { ...filter, ownPorts: this.#parts.ownPorts ?? [] } }),
      ...(engineBindings && { engineBindings }),
    };
    if (same(facts, this.#told)) return;
    this.#told = facts;
    this.#host?.deliver({ kind: "new-facts", facts });
  }

  async #confirm(plane: DataPlane | null, revision: number): Promise<void> {
    await Promise.all([plane?.synced(), this.#follower()]);
    if (revision <= this.#applied || (plane?.error ?? null) !== null) return;
    this.#applied = revision;
    this.#host?.deliver({ kind: "overlay-applied", revision });
  }

  /** Builds the data plane when the node learns its subnet, and anew if that changes. */
  async #followSite(): Promise<void> {
    const { node, log, settings } = this.#parts;
    const isOne = isIP(settings.publish) !== 0 && !["0.0.0.0", "::"].includes(settings.publish);
    const publish = isOne ? settings.publish : null;
    const { directory } = this;
    const { range } = directory;
    const subnet = directory.peers.get(node)?.subnet;
    if (this.#standing.kind === "off" || range === null || subnet === undefined) return;
    const site = { node, tag: this.#tag, folder: this.#folder, range, subnet, publish };
    if (same(site, this.site) && !this.#isEngineUnfit) return;
    if (this.#plane !== null || this.#isEngineUnfit || (await this.#overlap()) !== null) {
      this.#isEngineUnfit = false;
      await this.#dismantle();
      const standing = await this.#examine();
      this.#stand(standing);
      if (standing.kind === "off") return;
    }
    // A part may report a change in the middle of a round.
    const onChange = (): void => void setImmediate(() => void this.#rounds.now());
    const obeysAllRules = (): boolean => this.#engineSettings.publishing?.usesIptables === false;
    this.#plane = new DataPlane({
      site,
      port: this.#port,
      directory,
      yielded: this.yielded.programs,
      log,
      onChange,
      obeysAllRules,
    });
  }

  /** Repeats work, and logs each new kind of failure. */
  #chore(chore: Chore, work: () => Promise<void>): Repeated {
    return new Repeated(async () => {
      const text = await work().then(() => null, messageOf);
      if (text !== null && text !== this.#failures[chore])
        this.#parts.log(`The overlay cannot be maintained: ${text}`);
      this.#failures[chore] = text;
      return CHECK_MS;
    }, onPulse);
  }

  async #tendLinks(): Promise<void> {
    const [attachments, bridges, host] = [this.#plane?.attachments, this.#bridges, this.#host];
    if (attachments === undefined || bridges === null || host === null) return;
    const own = this.directory.endpointsOn(this.#parts.node);
    const { claimed, connected } = await attachments.tend(bridges, own);
    if (claimed + connected > 0) await this.#bindLinks();
    if (connected > 0) {
      this.#parts.log(
        `Overlay repaired: ${connected} of this node's containers had lost their network`,
      );
      void this.#linking.now();
    }
    await attachments.sweep(() => host.containers());
    // The address of a task that has ended may belong to another one.
    const { endpoints } = this.directory;
    await attachments.mtus.tend(() => host.containers().filter(({ task }) => endpoints.has(task)));
  }

  async #save(): Promise<void> {
    const rows = this.#isSaved ? null : this.directory.whole();
    if (rows === null) return;
    this.#isSaved = true;
    await saveRows(this.#folder, rows).catch((error: unknown) => {
      this.#isSaved = false;
      throw error;
    });
  }
}
