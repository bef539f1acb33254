import { Socket } from "node:dgram";
import { once } from "node:events";
import dns from "dns-packet";
import { expect, onTestFinished, test, vi } from "vitest";
import { nodeId } from "../../../../state/ids.ts";
import { nodeAddress } from "../../../../state/overlay/addresses.ts";
import { Directory } from "../../../../state/overlay/directory.ts";
import { Names } from "../../../../state/overlay/names.ts";
import { ownHost } from "../../../../test/fixtures/loopback.ts";
import { NAME_SERVER_PORT } from "../site.ts";
import { NameServer } from "./name-server.ts";
import { relayUdp } from "./relay.ts";
import { bindUdp } from "./sockets.ts";

/* The kernel shares out packets between an agent and its successor by the sender's port. */

const subnet = ownHost().replace(/\d+$/, "0/24");
const own = nodeAddress(subnet);
const QUESTION = dns.encode({ id: 7, questions: [{ name: "db", type: "A" }] });
const CLIENTS = 64;

async function bound(address: string, port: number, isShared = false): Promise<Socket> {
  const socket = await bindUdp(address, port, isShared);
  onTestFinished(() => void socket.close());
  return socket;
}

async function echo(address: string, port: number): Promise<Socket> {
  const socket = await bound(address, port, true);
  return socket.on("message", (bytes, from) => socket.send(bytes, from.port, from.address));
}

/** Each client asks just before `retire`, and after the last read of the socket that closes. */
async function countAnswers(port: number, retire: () => Promise<void>): Promise<() => number> {
  let answers = 0;
  const clients = await Promise.all(Array.from({ length: CLIENTS }, () => bound(own, 0)));
  for (const client of clients) {
    client.on("message", () => (answers += 1)).connect(port, own);
    await once(client, "connect");
  }
  // A connected socket sends before the call returns.
  const ask = (): void => clients.forEach((client) => client.send(QUESTION));
  const close = vi.spyOn(Socket.prototype, "close").mockImplementation(function (this: Socket) {
    close.mockRestore();
    ask();
    return this.close();
  });
  ask();
  await retire();
  return () => answers;
}

test("a name server that retires loses no lookup", async () => {
  const site = { node: nodeId("here"), tag: "0", folder: "", range: subnet, subnet, publish: null };
  const old = new NameServer(site, new Names(new Directory(), own));
  await old.open();
  await echo(own, NAME_SERVER_PORT);
  const answers = await countAnswers(NAME_SERVER_PORT, () => old.retire());
  await expect.poll(answers).toBe(2 * CLIENTS);
});

test("a published UDP port that retires loses no packet", async () => {
  const target = { host: own, port: (await echo(own, 0)).address().port };
  const old = await relayUdp(own, 7_380, () => [target]);
  await echo(own, 7_380);
  const answers = await countAnswers(7_380, async () => {
    await old.drain?.();
    old.close();
  });
  await expect.poll(answers).toBe(2 * CLIENTS);
});
