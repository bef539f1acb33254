import { randomBytes } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import dns, { type RecordType } from "dns-packet";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { assert } from "../../../../lib/assert.ts";
import { buildId } from "../../../../runtime/installation.ts";
import { leaderOf } from "../../../../runtime/process/shim.ts";
import { nodeId } from "../../../../state/ids.ts";
import { Directory } from "../../../../state/overlay/directory.ts";
import { ownHost } from "../../../../test/fixtures/loopback.ts";
import { allRows, service, task } from "../../../../test/fixtures/named-rows.ts";
import { NAME_SERVER_PORT } from "../site.ts";
import { need } from "../../../../test/needs/need.ts";
import { Agent, endAgent } from "./client.ts";
import { CODES, framed, readQuery, writeAnswer } from "./dns-message.ts";
import { findAgents } from "./process.ts";
import { bindUdp, listenTcp } from "./sockets.ts";
import { isOutside, Upstream } from "./upstream.ts";

vi.mock("../../../../runtime/installation.ts", { spy: true });

// Loopback addresses stand for the node and its containers.
const block = ownHost().replace(/\d+$/, "");
const at = (host: number): string => `${block}${host}`;
const top = mkdtempSync(join(tmpdir(), "orch-agent-"));
const folder = join(top, "long".repeat(40));
const subnet = `${at(0)}/24`;
const site = { node: nodeId("here"), tag: "0", folder, range: subnet, subnet, publish: at(1) };
const [WEB, BLOG, FLOODER] = [at(10), at(11), at(12)];
const ROWS = [
  task("shop.web", WEB, { isInternal: true, searchDomains: ["Corp.Example."] }),
  task("blog.web", BLOG),
  task("blog.web", FLOODER, { isInternal: true }),
  service("shop.db", "10.192.0.1"),
  service("blog.db", "10.192.0.2"),
  ...Array.from({ length: 100 }, (_, i) => task("shop.db", `10.193.0.${i}`)),
];
const directory = new Directory();
let changes = 0;
const yielded = new Map<string, string>();
const parts = { site, directory, yielded, log: () => {}, onChange: () => void (changes += 1) };
let agent = new Agent(parts);

const put = (...more: typeof ROWS) =>
  agent.sync(directory.apply(allRows([...ROWS, ...more]), true), new Set());
const pids = async () => (await findAgents(folder)).map(({ pid }) => pid);
const question = (name: string, type: RecordType = "A") =>
  dns.encode({ id: 7, questions: [{ name, type }] });

function closing<Open extends { close(): unknown }>(open: Open): Open {
  onTestFinished(() => void open.close());
  return open;
}

async function ask(from: string, name: string, type?: RecordType) {
  const socket = closing(await bindUdp(from, 0));
  socket.send(question(name, type), NAME_SERVER_PORT, at(2));
  const [bytes] = await once(socket, "message");
  return dns.decode(bytes);
}

beforeAll(async () => {
  mkdirSync(folder);
  await put();
});

afterAll(async () => {
  agent.close();
  await endAgent(folder);
  rmSync(top, { recursive: true, force: true });
});

const gives = (data: string) => ({ answers: [{ data }] });
test.each([
  ["Db", "A", WEB, { answers: [{ name: "Db", data: "10.192.0.1" }] }],
  ["db", "A", BLOG, gives("10.192.0.2")],
  ["orch.internal", "A", WEB, gives(at(2))],
  ["db", "AAAA", WEB, { rcode: "NOERROR", answers: [] }],
  ["example.com", "A", WEB, { rcode: "NXDOMAIN" }],
  ["db", "A", at(99), { rcode: "REFUSED" }],
  [`${WEB.split(".").toReversed().join(".")}.in-addr.arpa`, "PTR", WEB, gives("shop-web-1")],
] as const)("the answer for %s %s fits its caller", async (name, type, from, wanted) => {
  expect(await ask(from, name, type)).toMatchObject(wanted);
});

test("a service's own search domain does not lead from `db` to an outside host", async () => {
  const outside = "db.corp.example";
  const search = () => ask(WEB, outside, "CNAME");
  expect(await search()).toMatchObject({ rcode: "NXDOMAIN" });
  await expect.poll(() => ask(WEB, "db", "CNAME").then(search)).toMatchObject({ rcode: "NOERROR" });
});

test("no spelling of a name server leads to loopback or into another network", () => {
  const bad = ["127.0.0.53", "0.0.0.0", "::", "0::1", "0:0:0:0:0:ffff:ac0:1", "localhost"];
  const good = ["192.0.2.1", "2001:db8::1"];
  expect([...bad, ...good].filter(isOutside)).toEqual(good);
});

test("a long answer is truncated over UDP and complete over TCP", async () => {
  expect(await ask(WEB, "tasks.db")).toMatchObject({ flag_tc: true, answers: { length: 20 } });
  const socket = connect({ host: at(2), port: NAME_SERVER_PORT, localAddress: WEB });
  const bytes = await buffer(socket.end(framed(question("tasks.db"))));
  expect(dns.streamDecode(bytes).answers).toHaveLength(100);
});

test("garbage and too many connections from one container do not harm another", async () => {
  const udp = closing(await bindUdp(FLOODER, 0));
  const good = question("tasks.db");
  for (let i = 0; i < good.length; i += 1)
    for (const bad of [good.subarray(0, i), good.with(i, 0xc0), good.with(i, 0x2e)])
      udp.send(bad, NAME_SERVER_PORT, at(2));
  const address = { host: at(2), port: NAME_SERVER_PORT, localAddress: FLOODER };
  const sockets = Array.from({ length: 40 }, () => connect(address).resume());
  await expect.poll(() => sockets.filter(({ closed }) => closed).length).toBe(8);
  for (const socket of sockets) socket.destroy();
  expect(await ask(BLOG, "db")).toMatchObject(gives("10.192.0.2"));
});

test("a lookup passes by silent and failing servers", async () => {
  need("root");
  const query = readQuery(question("example.com"), false);
  assert(query !== null, "the query is valid");
  closing(await bindUdp(at(50), 53));
  for (const code of [CODES.failure, CODES.noSuchName]) {
    const server = closing(await bindUdp(at(50 + code), 53));
    server.on("message", (_, to) => server.send(writeAnswer(query, code), to.port, to.address));
  }
  const upstream = new Upstream();
  const answer = await upstream.ask(query, [50, 52, 53].map(at), 60_000);
  expect(answer).toEqual(writeAnswer(query, CODES.noSuchName));
  expect(await upstream.ask(query, [51, 52].map(at), 600_000)).toBeNull();
  await expect.poll(() => new Upstream().ask(query, [50, 53].map(at), 200)).toEqual(answer);
  expect(await upstream.ask(query, [at(50)], 10)).toBeNull();
});

test("a TCP port is taken when it is free, leads to a task that answers, and is freed", async () => {
  const ports = [{ host: 7_380, container: 7_381, protocol: "tcp" as const }];
  const other = await listenTcp(at(1), 7_380, () => {});
  // The task answers only after the client has ended its half.
  closing(
    await listenTcp(at(21), 7_381, (socket) => {
      const chunks: Buffer[] = [];
      socket.on("data", (chunk: Buffer) => chunks.push(chunk));
      socket.on("end", () => socket.end(Buffer.concat(chunks)));
    }),
  );
  const remote = task("a.b", at(21), { node: nodeId("there") });
  await put(service("a.b", "10.192.0.3", { ports }), task("a.b", at(20)), remote);
  expect([...agent.refusedPorts]).toEqual([["7380/tcp", "another program uses it"]]);
  other.close();
  await expect.poll(() => [changes, ...agent.heldPorts]).toEqual([2, "7380/tcp"]);
  for (const sent of [randomBytes(8_000_000), Buffer.alloc(0)])
    expect(sent.equals(await buffer(connect(7_380, at(1)).end(sent)))).toBe(true);
  await put();
  expect(agent.heldPorts.size).toBe(0);
  closing(await listenTcp(at(1), 7_380, () => {}));
});

test("a yielded port stays free, also under a new agent, until it is forgotten", async () => {
  const row = service("a.b", "10.192.0.3", {
    ports: [{ host: 7_382, container: 80, protocol: "tcp" }],
  });
  yielded.set("7382/tcp", "sshd");
  await put(row);
  expect([...agent.refusedPorts.keys()]).toEqual(["7382/tcp"]);
  await endAgent(folder);
  await put(row);
  await once((await listenTcp(at(1), 7_382, () => {})).close(), "close");
  expect(agent.heldPorts.size).toBe(0);
  yielded.clear();
  await agent.sync({ peers: [], services: [], endpoints: [] }, new Set());
  expect([...agent.heldPorts]).toEqual(["7382/tcp"]);
  await put();
});

test("a UDP client gets the local task, and another one when that drains", async () => {
  const ports = [{ host: 7_380, container: 7_381, protocol: "udp" as const }];
  for (const host of [at(20), at(21)]) {
    const server = closing(await bindUdp(host, 7_381));
    server.on("message", (_, { port, address }) => server.send(host, port, address));
  }
  const client = closing(await bindUdp(at(30), 0));
  const remote = task("a.b", at(21), { node: nodeId("there") });
  const answers: string[] = [];
  for (const state of ["serving", "draining"] as const) {
    await put(service("a.b", "10.192.0.3", { ports }), task("a.b", at(20), { state }), remote);
    client.send("who", 7_380, at(1));
    answers.push(String((await once(client, "message"))[0]));
  }
  expect(answers).toEqual([at(20), at(21)]);
});

test("the process goes on without its node, and the next node adopts it", async () => {
  const before = await pids();
  agent.close();
  expect(await ask(BLOG, "db")).toMatchObject(gives("10.192.0.2"));
  agent = new Agent(parts);
  await agent.sync(null, new Set());
  expect([...agent.heldPorts]).toEqual(["7380/udp"]);
  expect(await pids()).toEqual(before);
});

test("the process of another build hands over its ports, and finishes its connections", async () => {
  const protocols = ["tcp", "udp"] as const;
  const ports = protocols.map((protocol) => ({ host: 7_380, container: 7_381, protocol }));
  const echo = closing(await bindUdp(at(21), 7_381));
  echo.on("message", (bytes, { port, address }) => echo.send(bytes, port, address));
  closing(await listenTcp(at(21), 7_381, (socket) => socket.pipe(socket)));
  await put(service("a.b", "10.192.0.3", { ports }), task("a.b", at(21)));
  const [old = 0] = await pids();
  const lasting = connect(7_380, at(1));
  await once(lasting, "connect");
  vi.mocked(buildId).mockReturnValue("next");
  agent.close();
  const lines: string[] = [];
  agent = new Agent({ ...parts, log: (line) => lines.push(line) });
  await agent.sync(null, new Set());
  await agent.repair();
  const request = () => text(connect(7_380, at(1)).end("new"));
  while (lines.length === 0) expect(await request()).toBe("new");
  expect(lines).toEqual(["The agent of another build has handed over to one of next"]);
  expect(await agent.repair()).toBeNull();
  expect([await request(), ...agent.heldPorts]).toEqual(["new", "7380/tcp", "7380/udp"]);
  const commands = (await pids()).map((pid) => readFileSync(`/proc/${pid}/cmdline`, "utf8"));
  expect(commands).toEqual([expect.stringContaining("--build=next")]);
  expect(await text(lasting.end("old"))).toBe("old");
  await expect.poll(() => leaderOf(old)).toBeNull();
  expect(await ask(BLOG, "db")).toMatchObject(gives("10.192.0.2"));
  const client = closing(await bindUdp(at(30), 0));
  client.send("new", 7_380, at(1));
  expect(String((await once(client, "message"))[0])).toBe("new");
  const other = closing(createSocket({ type: "udp4", reuseAddr: true }));
  await expect(once(other.bind(NAME_SERVER_PORT, at(2)), "listening")).rejects.toThrow(
    "EADDRINUSE",
  );
});

test("a killed process is noticed at once, and the next one gets all rows", async () => {
  await put();
  changes = 0;
  for (const pid of await pids()) process.kill(pid, "SIGKILL");
  await expect.poll(() => changes).toBe(1);
  await put();
  expect(await agent.lookup(WEB, "db")).toEqual(["10.192.0.1"]);
  expect(await agent.repair()).toBeNull();
});

test("the process of another site is replaced, and ends when its folder is gone", async () => {
  const before = await pids();
  agent.close();
  agent = new Agent({ ...parts, site: { ...site, publish: null } });
  await put();
  expect(await pids()).toHaveLength(1);
  expect(await pids()).not.toEqual(before);
  rmSync(folder, { recursive: true });
  await expect.poll(pids).toEqual([]);
});
