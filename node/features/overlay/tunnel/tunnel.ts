import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import { Repeated } from "../../../../io/repeated.ts";
import { blockText, isInRange } from "../../../../lib/net/ip-range.ts";
import { isPrivateHost, type TcpAddress } from "../../../../lib/net/tcp-address.ts";
import { every } from "../../../../runtime/pulse.ts";
import { same } from "../../../../state/equal.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { nodeAddress, serviceBlock } from "../../../../state/overlay/addresses.ts";
import type { PeerRow } from "../../../../state/overlay/rows.ts";
import { MAX_UNREACHABLE } from "../../../../state/schemas/overlay/overlay.ts";
import { readKernel, run } from "../command.ts";
import { kernelNames, PROBE_PORT, type Site } from "../site.ts";
import { changePeers, openDevice, readRoutes, readSettings, setAddress } from "./device.ts";
import { areResting, type Beat, Link, TICK_MS, tickLinks } from "./link.ts";
import {
  chooseRelays,
  endpointsOf,
  hostOf,
  hostsOf,
  isUsable,
  listenersOf,
  otherPeers,
} from "./paths.ts";
import { findEndpoint, knock, MtuGauge, unfragmentedMtus } from "./probes.ts";
import {
  type DeviceRoute,
  type DeviceSettings,
  peerChanges,
  routeChanges,
  TUNNEL_MTU,
  type WantedPeer,
} from "./settings.ts";

/** The tunnel to one other node, as this node sees it. */
export interface PeerStatus {
  readonly node: NodeId;
  readonly name: string;
  /** The address and UDP port to which packets are sent. Null if none is known. */
  readonly endpoint: string | null;
  /** The node that passes the packets on. Null if the path is direct. */
  readonly via: NodeId | null;
  /** Null if there is no handshake on the direct path. */
  readonly handshakeAgeMs: number | null;
  readonly isSilent: boolean;
  readonly mtu: number;
}

const CHORE_MS = 500;
const INQUIRY_MS = 2_000;
/** How many peers are measured at a time, or looked for outside the tunnel. */
const BATCH = 16;

interface Parts {
  readonly site: Site;
  readonly port: number;
  readonly log: (line: string) => void;
  /** Called when `silent`, `unreachable` or an MTU has changed. */
  readonly onChange: () => void;
}

/** Keeps the WireGuard interface equal to the rows of the peers, and finds out who answers. */
export class Tunnel {
  /** The nodes whose machines do not answer through the tunnel. */
  silent: ReadonlySet<NodeId> = new Set();
  /** The nodes that seem to live, but to which there is no direct path. Sorted. */
  unreachable: readonly NodeId[] = [];
  readonly #parts: Parts;
  readonly #device: string;
  readonly #address: string;
  readonly #services: string;
  readonly #gauge: MtuGauge = new MtuGauge((address, beat) =>
    this.#byAddress.get(address)?.heard(beat, this.#nowMs),
  );
  readonly #stopTicks: () => void;
  readonly #inquiry: Repeated;
  readonly #chores: readonly Repeated[];
  #links: ReadonlyMap<NodeId, Link> = new Map();
  #all: readonly Link[] = [];
  #byAddress: ReadonlyMap<string, Link> = new Map();
  #measuring: readonly Link[] = [];
  #settings: DeviceSettings | null = null;
  /** Counts ticks instead of real time, so that a stall of this process is nobody's silence. */
  #nowMs = 0;
  #inquiries = 0;
  /** The last work on the device. Each caller waits for its turn, so only a few can be waiting. */
  #turn: Promise<unknown> = Promise.resolve();
  /** What was repaired since the last call of `repair`. */
  #repaired: string | null = null;
  /** The subnets of each peer and the routes, as they were last written. */
  #written: unknown = null;
  #hasRows = false;
  #isClosed = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#device = kernelNames(parts.site.tag).tunnel;
    this.#address = nodeAddress(parts.site.subnet);
    this.#services = blockText(serviceBlock(parts.site.range));
    this.#stopTicks = every(TICK_MS, () => this.#tick());
    this.#inquiry = this.#startChore(() => this.#inquire(), INQUIRY_MS);
    this.#chores = [
      this.#startChore(() => this.#redial(), CHORE_MS),
      this.#startChore(() => this.#measure(), CHORE_MS),
      this.#startChore(() => this.#searchPrivatePaths(), INQUIRY_MS),
      this.#inquiry,
    ];
  }

  /** Takes all rows, also the node's own. Throws if the device cannot be changed. */
  async setPeers(rows: readonly PeerRow[]): Promise<void> {
    const { node: own, range } = this.#parts.site;
    // After a restart, the relays of the earlier process must stay.
    if (!this.#hasRows) this.unreachable = rows.find(({ node }) => node === own)?.unreachable ?? [];
    const relays = chooseRelays(own, rows, range);
    const links = new Map<NodeId, Link>();
    for (const row of otherPeers(own, rows)) {
      const link = this.#links.get(row.node) ?? new Link(row);
      if (!this.#hasRows) link.isUnreachable = this.unreachable.includes(row.node);
      const via = relays.get(row.node) ?? null;
      const relay = via === link.via ? undefined : rows.find(({ node }) => node === via);
      if (relay !== undefined)
        this.#parts.log(`The tunnel to ${row.name} goes through ${relay.name}`);
      link.update(row, via);
      links.set(row.node, link);
    }
    this.#links = links;
    this.#all = [...links.values()];
    this.#byAddress = new Map(this.#all.map((link) => [nodeAddress(link.row.subnet), link]));
    this.#hasRows = true;
    await this.#apply();
  }

  /** Whether WireGuard has nothing new to tell, because all peers answer on a known direct path. */
  get isSteady(): boolean {
    return this.#all.every((link) => link.isSteady);
  }

  /** Names the nodes whose silence must be noticed quickly. The others are probed rarely. */
  watch(nodes: readonly NodeId[]): void {
    const watched = new Set(nodes);
    for (const [node, link] of this.#links) link.isWatched = watched.has(node);
  }

  /** The size of the largest IP packet that reaches a node through the tunnel. */
  mtuOf(node: NodeId): number {
    return this.#links.get(node)?.mtu ?? TUNNEL_MTU;
  }

  async status(): Promise<readonly PeerStatus[]> {
    const settings = await readSettings(this.#device).catch(() => null);
    return this.#all.map(({ row: { node, name, publicKey }, via, isSilent, mtu }) => {
      const peer = settings?.peers.get(publicKey);
      const atMs = (peer?.handshakeSeconds ?? 0) * 1_000;
      const handshakeAgeMs = atMs === 0 ? null : Math.max(0, Date.now() - atMs);
      return { node, name, endpoint: peer?.endpoint ?? null, via, handshakeAgeMs, isSilent, mtu };
    });
  }

  /** Whether a node's machine answers through the tunnel within two seconds. */
  async probe(node: NodeId): Promise<boolean> {
    const link = this.#links.get(node);
    if (link === undefined) return node === this.#parts.site.node;
    const { via, row } = link;
    const target = { host: nodeAddress(row.subnet), port: PROBE_PORT, localAddress: this.#address };
    if ((await knock(target)) === "nothing") return false;
    if (link.via === via) link.answered(this.#nowMs);
    return true;
  }

  /** Puts back what other programs have changed, and says what that was. Throws if it cannot. */
  async repair(): Promise<string | null> {
    await this.#apply();
    const repaired = this.#repaired;
    this.#repaired = null;
    return repaired;
  }

  /** Leaves the kernel as it is, so that traffic goes on. */
  close(): void {
    this.#isClosed = true;
    this.#stopTicks();
    for (const chore of this.#chores) chore.stop();
    this.#gauge.close();
  }

  /** Chores share the timer of the ticks, so that they do not wake a quiet node. */
  #startChore(work: () => Promise<void>, waitMs: number): Repeated {
    const chore = new Repeated(async () => {
      if (this.#settings === null) return TICK_MS;
      // A chore that fails waits longer. It says nothing, because `repair` meets the same error.
      return work().then(
        () => waitMs,
        () => 6 * waitMs,
      );
    }, every);
    chore.runWithin(TICK_MS);
    return chore;
  }

  #tick(): void {
    if (this.#settings === null) return;
    this.#nowMs += TICK_MS;
    const links = this.#all;
    if (this.silent.size + this.unreachable.length === 0 && areResting(links, this.#nowMs)) return;
    const send = ({ row }: Link, beat: Beat): void =>
      this.#gauge.beat(nodeAddress(row.subnet), beat);
    for (const { row } of tickLinks(links, this.#nowMs, send)) void this.probe(row.node);
    const silent = links.filter((link) => link.isSilent).map(({ row }) => row.node);
    const cut = links.filter((link) => link.isUnreachable).map(({ row }) => row.node);
    const unreachable = cut.toSorted().slice(0, MAX_UNREACHABLE);
    if (same(silent, [...this.silent]) && same(unreachable, this.unreachable)) return;
    const [before, after] = [new Set(this.unreachable), new Set(unreachable)];
    for (const link of links)
      if (before.has(link.row.node) !== after.has(link.row.node))
        this.#parts.log(this.#describe(link));
    if (silent.some((node) => !this.silent.has(node))) this.#inquiry.runWithin(TICK_MS);
    this.silent = new Set(silent);
    this.unreachable = unreachable;
    this.#parts.onChange();
  }

  #describe({ row, isUnreachable, isAliveOutside }: Link): string {
    if (!isUnreachable) return `The direct tunnel to ${row.name} works again`;
    const hosts = hostsOf(row.addresses).join(", ") || "an unknown address";
    const { range } = this.#parts.site;
    if (!isAliveOutside && hostsOf(row.addresses).some((host) => isInRange(host, range)))
      return `The tunnel cannot reach ${row.name} at ${hosts}, because the overlay itself uses ${range}. Give that machine another address.`;
    const cause = isAliveOutside
      ? "That node answers over TCP, so a firewall probably drops the packets"
      : "That node may be off, or one of the two may have been removed. Otherwise a firewall drops the packets, or both are behind NAT";
    return `The tunnel to ${row.name} at ${hosts} gets no answer on UDP port ${row.port}. ${cause}. Allow UDP port ${row.port} there, and UDP port ${this.#parts.port} on this machine.`;
  }

  #apply(): Promise<void> {
    const done = this.#turn.then(() => this.#write());
    this.#turn = done.catch(() => undefined);
    return done;
  }

  /** Reads the device, and changes only what differs. */
  async #write(): Promise<void> {
    const found = this.#hasRows ? await this.#read() : null;
    if (found === null || this.#isClosed) return;
    const [settings, routes] = found;
    if (this.#settings === null)
      for (const link of this.#all) link.mtu = routes.get(link.row.subnet)?.mtu ?? link.mtu;
    this.#settings = settings;
    this.#gauge.listen(this.#address);
    const device = this.#device;
    const [peers, mtus] = [this.#wantedPeers(settings), this.#wantedRoutes()];
    const { removals, updates } = peerChanges(settings.peers, peers);
    const lines = routeChanges(routes, mtus, { device, source: this.#address });
    const written = [[...peers].map(([key, { subnets }]) => [key, subnets]), [...mtus]];
    if (same(written, this.#written)) {
      const renewed = [...peers.values()].filter((peer) => peer.needsNewSession).length;
      if (lines.length > 0) this.#repaired ??= "the routes of the tunnel were changed";
      if (Math.max(removals.length, updates.length) > renewed)
        this.#repaired ??= "the peers of the tunnel were changed";
    }
    this.#written = null;
    if (lines.length > 0) await run("ip", ["-batch", "-"], `${lines.join("\n")}\n`);
    await changePeers(device, removals);
    await changePeers(device, updates);
    this.#written = written;
  }

  /** Sets the interface up first, if that is needed. Null if the tunnel was closed meanwhile. */
  async #read(): Promise<[DeviceSettings, ReadonlyMap<string, DeviceRoute>] | null> {
    const { site, port } = this.#parts;
    const device = this.#device;
    const found = await readKernel(() => Promise.all([readSettings(device), readRoutes(device)]));
    if (this.#isClosed) return null;
    // The kernel removes this route if the interface goes down or loses the address.
    const isUp = found?.[1].get(this.#services)?.source === this.#address;
    const hasKey = this.#settings === null || this.#settings.publicKey === found?.[0].publicKey;
    if (isUp && hasKey && found[0].port === port) return found;
    await openDevice({ ...site, port });
    if (!isUp) await setAddress(device, this.#address);
    if (this.#settings !== null)
      this.#repaired = `the interface of the tunnel was ${found === null ? "gone" : "changed"}`;
    return Promise.all([readSettings(device), readRoutes(device)]);
  }

  #wantedPeers(settings: DeviceSettings): ReadonlyMap<string, WantedPeer> {
    const carried = Map.groupBy(this.#all, ({ via, row }) => via ?? row.node);
    const wanted = new Map<string, WantedPeer>();
    let local: ReadonlySet<string> | undefined;
    for (const link of this.#all) {
      const { node, publicKey, port } = link.row;
      const present = settings.peers.get(publicKey);
      if (present !== undefined) link.observe(present, this.#nowMs);
      const needsNewSession = present !== undefined && link.needsNewSession(this.#nowMs);
      let endpoint: string | null = null;
      if (present === undefined || needsNewSession) {
        local ??= localAddresses();
        const advertised = endpointsOf(this.#listeners(link, local), port);
        endpoint = link.dial(advertised, this.#nowMs, Math.random());
      }
      const subnets = (carried.get(node) ?? []).map(({ row }) => row.subnet);
      wanted.set(publicKey, { subnets, endpoint, needsNewSession });
    }
    return wanted;
  }

  #wantedRoutes(): ReadonlyMap<string, number> {
    const mtus = new Map([[this.#services, TUNNEL_MTU]]);
    for (const { row, mtu } of this.#all) mtus.set(row.subnet, mtu);
    // On the usual route, the kernel would cut the larger test packets into fragments.
    for (const { row } of this.#measuring) mtus.set(nodeAddress(row.subnet), TUNNEL_MTU);
    return mtus;
  }

  #listeners({ row, resolved }: Link, local: ReadonlySet<string>): readonly TcpAddress[] {
    const { range } = this.#parts.site;
    return [...resolved, ...listenersOf(row.addresses)].filter(({ host }) =>
      isUsable(host, range, local),
    );
  }

  async #redial(): Promise<void> {
    if (this.#all.some((link) => link.needsNewSession(this.#nowMs))) await this.#apply();
  }

  async #measure(): Promise<void> {
    const links = this.#all
      .filter((link) => link.needsMeasuring(this.#nowMs))
      .toSorted((a, b) => Number(b.isWatched) - Number(a.isWatched))
      .slice(0, BATCH);
    if (links.length === 0) return;
    const before = links.map(({ mtu }) => mtu);
    this.#measuring = links.filter(({ mtu }) => mtu < TUNNEL_MTU);
    const sizes = await this.#apply()
      .then(() => Promise.all(links.map(({ row }) => this.#gauge.measure(nodeAddress(row.subnet)))))
      .finally(() => (this.#measuring = []));
    const hosts = links.map(({ via, row }) => {
      const key = this.#links.get(via ?? row.node)?.row.publicKey ?? "";
      return hostOf(this.#settings?.peers.get(key)?.endpoint ?? "");
    });
    const limits = await unfragmentedMtus(hosts.filter((host) => isIP(host) !== 0));
    if (this.#isClosed) return;
    for (const [at, link] of links.entries()) {
      const [size = null, limit = TUNNEL_MTU] = [sizes[at], limits.get(hosts[at] ?? "")];
      link.measured(size, this.#nowMs, limit);
    }
    const after = links.map(({ mtu }) => mtu);
    if (!same(before, after)) this.#parts.onChange();
    if (Math.min(...before, ...after) < TUNNEL_MTU) await this.#apply();
  }

  /** Looks for the peers without a direct path outside the tunnel: their names, and their nodes. */
  async #inquire(): Promise<void> {
    const missing = this.#all.filter((link) => !link.isAnswering || link.via !== null);
    if (missing.length === 0) return;
    const first = (this.#inquiries++ % Math.ceil(missing.length / BATCH)) * BATCH;
    const local = localAddresses();
    const ask = async (link: Link): Promise<void> => {
      const { node, addresses, isDown } = link.row;
      const names = listenersOf(addresses).filter(({ host }) => isIP(host) === 0);
      const found = (await Promise.all(names.map(resolve))).flat();
      if (names.length === 0 || found.length > 0) link.resolved = found;
      if (!link.isSilent || link.isUnreachable || link.via !== null || isDown) return;
      link.foundOutside(await findEndpoint(node, this.#listeners(link, local)));
    };
    await Promise.all(missing.slice(first, first + BATCH).map(ask));
  }

  /** Only the smaller id of a pair moves their session, because handshakes that cross both fail. */
  async #searchPrivatePaths(): Promise<void> {
    const own = this.#parts.site.node;
    const due = this.#all.filter((link) => own < link.row.node && link.needsSearch(this.#nowMs));
    if (due.length === 0) return;
    const local = localAddresses();
    const search = async (link: Link): Promise<void> => {
      const near = this.#listeners(link, local).filter(({ host }) => isPrivateHost(host));
      link.searched(await findEndpoint(link.row.node, near), this.#nowMs);
    };
    await Promise.all(due.slice(0, BATCH).map(search));
  }
}

async function resolve(name: TcpAddress): Promise<readonly TcpAddress[]> {
  const found = await lookup(name.host, { all: true }).catch(() => []);
  return found.map(({ address, family }) => ({
    kind: `ip${family}`,
    host: address,
    port: name.port,
  }));
}

function localAddresses(): ReadonlySet<string> {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  return new Set(all.map(({ address }) => address));
}
