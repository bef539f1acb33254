import { generateKeyPair } from "@libp2p/crypto/keys";
import type { NetworkHandlers } from "../../node/core/ports/network.ts";
import { createNetwork } from "../../node/network/libp2p/libp2p.ts";
import { networkCompliance } from "../compliance/network.ts";

async function create(events: NetworkHandlers) {
  return createNetwork({
    key: await generateKeyPair("Ed25519"),
    listen: ["/ip4/127.0.0.1/tcp/0"],
    announce: [],
    log: () => {},
    discover: null,
    events,
  });
}

networkCompliance("libp2p", { create });

networkCompliance("libp2p with bulk connections", {
  async create(events) {
    const network = await create(events);
    const [bulk, channel] = [network.bulk.bind(network), network.channel.bind(network)];
    network.bulk = (to, request, signal) => bulk(to, request, signal, true);
    network.channel = (to, request, input, signal) => channel(to, request, input, signal, true);
    return network;
  },
});
