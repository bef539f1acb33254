import { gossipsub, StrictSign, type GossipSub } from "@libp2p/gossipsub";
import { identify, type Identify } from "@libp2p/identify";
import type { ConnectionGater, Libp2p, PrivateKey } from "@libp2p/interface";
import { noise } from "@libp2p/noise";
import { tcp } from "@libp2p/tcp";
import { yamux } from "@libp2p/yamux";
import { createLibp2p } from "libp2p";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { coalesceWrites } from "./coalesced-noise.ts";
import type { ConnectionProtector } from "./connection-protector.ts";
import type { Limits } from "./network-limits.ts";
import { NOISE_CRYPTO } from "./noise-crypto.ts";
import type { NonMembers } from "./non-members.ts";
import { METRICS_TOPIC } from "./protocols.ts";

export type Host = Libp2p<{ identify: Identify; pubsub: GossipSub }>;

/**
 * Creates the libp2p node of a machine that asks to join. The node does not listen, and is not
 * started yet.
 */
export function createJoiner(
  key: PrivateKey,
  protector: ConnectionProtector,
  limits: Limits,
): Promise<Libp2p> {
  const gater: ConnectionGater = {
    denyOutboundEncryptedConnection: (peer, raw) => protector.isRelayed(raw, peer),
  };
  return createLibp2p({
    ...common(key, limits, protector, gater),
    addresses: { listen: [] },
    start: false,
  });
}

/** Creates a member's libp2p node, which is not started yet. */
export function createHost(
  key: PrivateKey,
  listen: readonly string[],
  announce: readonly string[],
  protector: ConnectionProtector,
  nonMembers: NonMembers,
  limits: Limits,
): Promise<Host> {
  return createLibp2p({
    ...common(key, limits, protector, nonMembers.gater),
    addresses: { listen: [...listen], appendAnnounce: [...announce] },
    start: false,
    services: {
      identify: (components) =>
        identify()({
          peerId: components.peerId,
          privateKey: components.privateKey,
          peerStore: components.peerStore,
          registrar: nonMembers.restrictToMembers(components.registrar),
          addressManager: components.addressManager,
          events: components.events,
          logger: components.logger,
          nodeInfo: components.nodeInfo,
        }),
      pubsub: (components) =>
        metricsGossip({
          peerId: components.peerId,
          privateKey: components.privateKey,
          peerStore: components.peerStore,
          registrar: nonMembers.restrictToMembers(components.registrar),
          connectionManager: components.connectionManager,
          logger: components.logger,
        }),
    },
  });
}

const metricsGossip = gossipsub({
  globalSignaturePolicy: StrictSign,
  allowedTopics: [METRICS_TOPIC],
  // Recognises a duplicate before its signature is checked, which saves half of the CPU time of
  // gossip.
  fastMsgIdFn: (message) => latin1(message.from) + latin1(message.seqno),
  D: 4,
  Dlo: 3,
  Dhi: 6,
  Dout: 1,
  Dscore: 2,
  Dlazy: 2,
  gossipFactor: 0.1,
  // The mesh is tended this often. Until then, a node publishes to peers outside its mesh.
  heartbeatInterval: 3_000,
  floodPublish: false,
  batchPublish: true,
  fallbackToFloodsub: false,
  allowPublishToZeroTopicPeers: true,
  maxOutboundBufferSize: 1 << 20,
  maxInboundDataLength: 64 << 10,
  // Peers get no scores, because all of them are members, and many of them may share one address,
  // for example on one host or behind NAT.
  scoreParams: {
    IPColocationFactorWeight: 0,
    behaviourPenaltyWeight: 0,
    appSpecificWeight: 0,
    decayInterval: 30_000,
  },
  scoreThresholds: { opportunisticGraftThreshold: 0 },
});

/**
 * Starts the node. Throws port-in-use if another program uses one of its addresses, and invalid if
 * it cannot listen there for another reason.
 */
export async function startHost(node: Libp2p, listen: readonly string[]): Promise<void> {
  try {
    await node.start();
  } catch (error) {
    const message = messageOf(error);
    await Promise.resolve(node.stop()).catch(() => {});
    const taken = /EADDRINUSE[^\n]*?(\S+:\d+)\s*$/m.exec(message);
    if (taken !== null) {
      const address = taken[1] ?? listen.join(", ");
      throw new OrchError(
        fault(
          "port-in-use",
          `Cannot listen on ${address}: another program uses that port`,
          "Stop that program, or choose another address with --listen.",
          { address, flag: "--listen" },
        ),
        error,
      );
    }
    throw new OrchError(
      fault(
        "invalid",
        `Cannot listen on ${listen.join(", ")}: ${lastLine(message)}`,
        "Choose an address of this machine with --listen.",
        { address: listen.join(", "), flag: "--listen" },
      ),
      error,
    );
  }
}

function common(
  key: PrivateKey,
  limits: Limits,
  protector: ConnectionProtector,
  gater: ConnectionGater,
) {
  // An address that does not answer gets a third of the time for the dial, so that an outdated
  // address leaves time for the right one. libp2p passes these options to `net.connect`.
  const dialOpts = { noDelay: true, timeout: Math.ceil(limits.dialMs / 3) };
  return {
    privateKey: key,
    transports: [tcp({ dialOpts })],
    connectionProtector: () => protector,
    connectionEncrypters: [coalesceWrites(noise({ crypto: NOISE_CRYPTO }))],
    // Limits the window to 1 MiB. With the default (16 MiB), a paused stream could receive more
    // than its read limit (4 MiB), and libp2p would abort it.
    streamMuxers: [
      yamux({
        enableKeepAlive: false,
        maxInboundStreams: limits.streamsPerConnection,
        streamOptions: { maxStreamWindowSize: 1 << 20 },
      }),
    ],
    connectionGater: gater,
    // libp2p's monitor ends a healthy connection if a single ping is late. It is not needed,
    // because peer streams have their own keepalives.
    connectionMonitor: { enabled: false },
    connectionManager: {
      maxConnections: limits.maxConnections,
      // Turn off libp2p's limit, which refuses new connections and keeps old, silent ones. The
      // connection protector limits pending connections instead.
      maxIncomingPendingConnections: Number.POSITIVE_INFINITY,
      inboundConnectionThreshold: limits.inboundPerSecond,
      maxParallelDials: limits.parallelDials,
      dialTimeout: limits.dialMs,
      // Keeps the order that the caller chose. The caller changes it with each dial, because one
      // dial has no time for all addresses.
      addressSorter: (): 0 => 0,
      // These limits include the handshakes, for which two slow machines need seconds. Each caller
      // has its own limit for a dial, and the connection protector has one for strangers.
      addressDialTimeout: limits.slowDialMs,
      inboundUpgradeTimeout: limits.slowDialMs,
      outboundStreamProtocolNegotiationTimeout: limits.helloMs,
      inboundStreamProtocolNegotiationTimeout: limits.silenceMs,
      connectionCloseTimeout: 500,
    },
  };
}

function latin1(bytes: Uint8Array | undefined): string {
  return Buffer.from(bytes ?? []).toString("latin1");
}

function lastLine(message: string): string {
  return message.trim().split("\n").at(-1)?.trim() ?? message;
}
