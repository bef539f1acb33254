import { setImmediate } from "node:timers/promises";
import { isLogHolder } from "../../consensus/membership.ts";
import { present } from "../../lib/assert.ts";
import type { Fault } from "../../lib/errors.ts";
import { Prng } from "../../lib/prng.ts";
import { bootstrap } from "../../node/core/bootstrap.ts";
import type { Effect, NodeInput } from "../../node/core/effect.ts";
import type { Member, NodeMessage } from "../../node/core/message.ts";
import { NO_WRITE } from "../../node/core/ports/disk.ts";
import type { Response, UserCommand } from "../../node/core/request.ts";
import { encodeMessage } from "../../node/network/wire.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { type NodeId, nodeId } from "../../state/ids.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import type { StateEvent } from "../../state/outcome.ts";
import { nodeFacts } from "../../test/fixtures/cluster.ts";
import { EventQueue } from "../../test/sim/event-queue.ts";
import type { HostWorld } from "../../test/sim/host-world.ts";
import { SimHost } from "../../test/sim/host.ts";
import { SimNetwork } from "../../test/sim/network.ts";
import type { SimOptions } from "../../test/sim/options.ts";
import { CALM } from "../../test/sim/calm.ts";
import { Meter } from "./meter.ts";

const CLUSTER = "scalecluster";
const SECRETS = {
  clusterId: CLUSTER,
  memberSecret: "member",
  joinSecret: "c2VjcmV0IG9mIDMyIGJ5dGVzLCBubyBtb3JlLCBub25l",
};
const START_MS = 1_700_000_000_000;
/**
 * After this much virtual time, the simulation lets Node.js handle other events. Only then does
 * `Meter` learn of garbage collections.
 */
const SLICE_MS = 100;
const ADMIT_MS = 20_000;
/** The longest retry delay of a joining node that was refused or got no answer. */
const AGAIN_MS = 2_000;
/** How long it takes to open a stream. */
const DIAL_MS = 20;
/** How long it takes until a node notices that a stream is broken. */
const RESET_MS = { low: 1, high: 15 };

/** The simulator's options without any faults, for a local network and good disks. */
const OPTIONS: SimOptions = {
  ...CALM,
  seed: 1,
  nodes: 0,
  safetyMs: 0,
  livenessMs: 0,
  delayMs: { low: 1, high: 2 },
  syncMs: { low: 2, high: 5 },
  requestEveryMs: 0,
};

/** An event of the replicated state, with the time at which the first node applied it. */
export interface Applied {
  readonly atMs: number;
  readonly event: StateEvent;
}

/**
 * A cluster of any size in virtual time. It uses the hosts and the network of the simulator,
 * without faults and checks.
 */
export class ScaleWorld implements HostWorld {
  readonly queue: EventQueue = new EventQueue(START_MS);
  readonly options: SimOptions;
  readonly prng: Prng = new Prng(1);
  readonly network: SimNetwork = new SimNetwork(this.prng.fork(), OPTIONS);
  readonly hosts: Map<NodeId, SimHost> = new Map();
  readonly meter: Meter = new Meter();
  readonly applied: Applied[] = [];
  /** How many nodes gossiped in each second of virtual time. */
  readonly gossips: Map<number, number> = new Map();
  faultsOn = false;
  readonly isLarge = true;
  /** Does nothing, because there are no faults to count. */
  readonly count = (): void => {};
  /** The connect list of each node: the members to which it wants a stream. */
  readonly #wanted: Map<NodeId, ReadonlySet<NodeId>> = new Map();
  readonly #editions: WeakMap<readonly Member[], Uint8Array> = new WeakMap();
  #appliedIndex = 0;
  #keys = 0;
  /** How many streams were opened. */
  dials = 0;

  constructor(hasOverlay = false) {
    this.options = { ...OPTIONS, hasOverlay };
  }

  sending(from: SimHost, { to, message }: Extract<Effect, { kind: "send" }>): void {
    const withMembers = message.kind === "session-update" && message.members !== null;
    const kind = withMembers ? "session-update with members" : message.kind;
    this.meter.sent(from, to, kind, () => this.#encode(message));
  }

  /** Thousands of nodes pass on the same edition. Encoding it once halves the time of a run. */
  #encode(message: NodeMessage): Uint8Array {
    if (message.kind !== "edition-reply" || message.members?.whole !== true)
      return encodeMessage(message);
    const frame = this.#editions.get(message.members.upsert) ?? encodeMessage(message);
    this.#editions.set(message.members.upsert, frame);
    return frame;
  }

  peerOf(_from: SimHost, id: NodeId): SimHost | undefined {
    return this.hosts.get(id);
  }

  stopped(host: SimHost, reason: Fault): void {
    throw new Error(`${host.id} stopped: ${reason.message}`);
  }

  handled(host: SimHost, inputs: readonly NodeInput[], effects: readonly Effect[]): void {
    this.meter.handled(host.id, host.node?.isManager === true, inputs);
    let index = this.#appliedIndex;
    for (const effect of effects) {
      if (effect.kind === "gossip") this.#gossiped();
      if (effect.kind === "members") this.#connected(host, effect.connect);
      if (effect.kind !== "events") continue;
      for (const event of effect.events) {
        if (event.index <= this.#appliedIndex) continue;
        this.applied.push({ atMs: this.queue.nowMs, event });
        index = Math.max(index, event.index);
      }
    }
    this.#appliedIndex = index;
  }

  #gossiped(): void {
    const second = Math.floor(this.queue.nowMs / 1000);
    this.gossips.set(second, (this.gossips.get(second) ?? 0) + 1);
  }

  /** Opens the streams that a node's new connect list needs, and tells both ends. */
  #connected(host: SimHost, connect: readonly { readonly id: NodeId }[]): void {
    const wanted = new Set(connect.map(({ id }) => id));
    const before = this.#wanted.get(host.id);
    this.#wanted.set(host.id, wanted);
    for (const id of wanted) {
      if (before?.has(id) === true || this.#wanted.get(id)?.has(host.id) === true) continue;
      const other = this.hosts.get(id);
      if (other === undefined) continue;
      this.dials += 1;
      this.queue.after(DIAL_MS, () => {
        if (!host.isUp || !other.isUp) return;
        host.deliver({ kind: "peer-up", peer: id });
        other.deliver({ kind: "peer-up", peer: host.id });
      });
    }
  }

  /** How many streams each node has. */
  connections(): ReadonlyMap<NodeId, number> {
    const linked = new Map<NodeId, Set<NodeId>>();
    const of = (id: NodeId): Set<NodeId> => {
      const known = linked.get(id) ?? new Set();
      linked.set(id, known);
      return known;
    };
    for (const [id, wanted] of this.#wanted) {
      for (const other of wanted) {
        of(id).add(other);
        of(other).add(id);
      }
    }
    return new Map([...linked].map(([id, others]) => [id, others.size]));
  }

  found(): void {
    const first = this.#host(1);
    first.disk.submit(bootstrap(SECRETS, first.id, first.facts, first.now()));
    first.disk.sync();
    this.start(first);
  }

  #host(n: number): SimHost {
    const facts = factsOf(n);
    // The network looks up both places for each message, so they are short.
    const host = new SimHost(this, this.prng.fork(), idOf(n), facts, { place: String(n) });
    this.hosts.set(host.id, host);
    return host;
  }

  /** Adds machines and returns them. They all ask `contacts` for admission at the same time. */
  join(count: number, contacts: readonly SimHost[]): SimHost[] {
    const known = this.hosts.size;
    const joiners = Array.from({ length: count }, (_, i) => this.#host(known + 1 + i));
    for (const joiner of joiners) this.#ask(joiner, contacts);
    return joiners;
  }

  #ask(joiner: SimHost, contacts: readonly SimHost[]): void {
    const contact = this.prng.pick(contacts);
    const again = (): void =>
      this.queue.after(this.prng.between(AGAIN_MS / 2, AGAIN_MS), () =>
        this.#ask(joiner, contacts),
      );
    if (!contact.isUp) {
      again();
      return;
    }
    const joinSecret = contact.node?.memberList.secrets.joinSecret ?? "";
    const command = {
      kind: "node-admit",
      node: joiner.id,
      facts: joiner.facts,
      joinSecret,
    } as const;
    this.write(contact, command, (response) => {
      const raftId = response.kind === "ok" ? raftIdOf(response.body) : null;
      if (raftId === null || contact.node === null) {
        again();
        return;
      }
      const holders = contact.node.memberList.members.filter(({ holdsLog }) => holdsLog);
      const peers = holders.map(({ id, raftId: of, addresses }) => ({ id, raftId: of, addresses }));
      const identity = {
        ...SECRETS,
        joinSecret,
        node: joiner.id,
        raftId,
        peers,
      };
      joiner.disk.submit({ ...NO_WRITE, identity });
      joiner.disk.sync();
      this.queue.after(DIAL_MS, () => this.start(joiner));
    });
  }

  write(host: SimHost, command: UserCommand, done: (response: Response) => void): void {
    this.#keys += 1;
    host.request({ kind: "write", key: `scale-${this.#keys}`, command }, ADMIT_MS, done);
  }

  start(host: SimHost): void {
    host.start();
    const node = present(host.node, "it was started");
    this.meter.watch(host.id, node);
    host.deliver({ kind: "usage", usage: USAGE });
    this.#connected(host, node.memberList.effect().connect);
    // Nobody has a stream to a node that starts for the first time.
    for (const other of host.life === 1 ? [] : this.#linked(host)) {
      this.queue.after(DIAL_MS, () => {
        other.deliver({ kind: "peer-up", peer: host.id });
        host.deliver({ kind: "peer-up", peer: other.id });
      });
    }
  }

  /**
   * Ends a node. `how`: whether connected nodes notice that their streams are broken, or only that
   * the node is silent.
   */
  kill(host: SimHost, how: "reset" | "silent"): void {
    const others = how === "silent" ? [] : this.#linked(host);
    host.crash();
    for (const other of others) {
      this.queue.after(this.prng.between(RESET_MS.low, RESET_MS.high), () =>
        other.deliver({ kind: "peer-lost", peer: host.id }),
      );
    }
  }

  /** The running nodes that have a stream with a node. */
  #linked(host: SimHost): SimHost[] {
    return [...this.hosts.values()].filter(
      (other) => other !== host && other.isUp && (other.hears(host) || host.hears(other)),
    );
  }

  manager(): SimHost | null {
    return [...this.hosts.values()].find(({ node }) => node?.isManager === true) ?? null;
  }

  get state(): ClusterState {
    return present(this.manager()?.node, "somebody manages").replica.state;
  }

  /** The log holders, manager first. */
  holders(): SimHost[] {
    const manager = present(this.manager(), "somebody manages");
    const { membership } = present(manager.node, "it runs").replica;
    const { nodes } = this.state;
    const others = [...this.hosts.values()].filter(
      (host) => host !== manager && isLogHolder(membership, nodes.get(host.id)?.raftId ?? 0),
    );
    return [manager, ...others];
  }

  async pass(durationMs: number): Promise<void> {
    const endMs = this.queue.nowMs + durationMs;
    while (this.queue.nowMs < endMs) {
      const sliceMs = Math.min(endMs, this.queue.nowMs + SLICE_MS);
      while (this.queue.step(sliceMs)) {
        // `step` runs the next event itself, so the loop needs no body.
      }
      await setImmediate();
    }
  }

  /**
   * Waits for a condition. Returns how long it took in virtual time, and throws after `limitMs`.
   */
  async until(what: string, limitMs: number, holds: () => boolean): Promise<number> {
    const startMs = this.queue.nowMs;
    while (!holds()) {
      if (this.queue.nowMs - startMs > limitMs) throw new Error(`not in ${limitMs} ms: ${what}`);
      await this.pass(SLICE_MS);
    }
    return this.queue.nowMs - startMs;
  }
}

const USAGE = {
  cpuMilli: 412,
  memoryMib: 1_733,
  diskMib: 20_480,
  load1Milli: 730,
  networkRxBytesPerS: 120_000,
  networkTxBytesPerS: 90_000,
};

const BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz".split("");

/** Returns an id that is as long as a real peer id. */
function idOf(n: number): NodeId {
  const prng = new Prng(n);
  const letters = Array.from({ length: 44 }, () => prng.pick(BASE58));
  return nodeId(`12D3KooW${letters.join("")}`);
}

function factsOf(n: number): NodeFacts {
  const address = `10.${Math.floor(n / 62_500)}.${Math.floor(n / 250) % 250}.${(n % 250) + 1}`;
  return nodeFacts(`node-${n}`, {
    addresses: [`/ip4/${address}/tcp/7400`],
    publishAddress: address,
    featureLevel: FEATURE_LEVEL,
  });
}

function raftIdOf(body: unknown): number | null {
  const raftId = typeof body === "object" && body !== null ? Reflect.get(body, "raftId") : null;
  return typeof raftId === "number" && raftId > 0 ? raftId : null;
}
