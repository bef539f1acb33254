import { once } from "node:events";
import { connect, createServer } from "node:net";
import { generateKeyPair } from "@libp2p/crypto/keys";
import { expect, onTestFinished, test } from "vitest";
import { recorder } from "../../test/compliance/network.ts";
import { nodeFacts } from "../../test/fixtures/cluster.ts";
import { LocalNetworks } from "../../test/fixtures/local-network.ts";
import { CLUSTER_SECRETS, TOKEN } from "../../test/fixtures/secrets.ts";
import { joinCluster } from "./join-cluster.ts";
import { LIMITS } from "./libp2p/network-limits.ts";

test("a node joins through a member that gives up once, and then needs seconds to answer", async () => {
  const networks = new LocalNetworks();
  const admission = { clusterId: TOKEN.clusterId, memberSecret: "m", raftId: 2, peers: [] };
  const onJoin = (): Promise<Uint8Array> => Promise.resolve(Buffer.from(JSON.stringify(admission)));
  const { network } = await networks.open(LIMITS, recorder(undefined, onJoin));
  network.admit(new Set([network.self]), CLUSTER_SECRETS);
  const port = Number(network.addresses()[0]?.split("/")[4]);
  let calls = 0;
  const slow = createServer((socket) => {
    const isFirst = ++calls === 1;
    socket.on("error", () => undefined);
    socket.setTimeout(2_000, () => {
      if (isFirst) socket.destroy();
      else socket.pipe(connect(port, "127.0.0.1").on("error", () => undefined)).pipe(socket);
    });
  });
  onTestFinished(() => networks.close().finally(() => slow.close()));
  await once(slow.listen(0, "127.0.0.1"), "listening");
  const address = `127.0.0.1:${Reflect.get(Object(slow.address()), "port")}`;
  const newcomer = { key: await generateKeyPair("Ed25519"), facts: nodeFacts("new") };
  expect(await joinCluster([address], TOKEN, newcomer)).toMatchObject({ raftId: 2 });
  expect(calls).toBe(2);
});
