import { once } from "node:events";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { WebSocket } from "ws";
import { decodeControl, decodeOutput, encodeControl, encodeInput } from "../../../lib/channel.ts";
import { ADMIN_TOKEN, ApiServer } from "../../../test/fixtures/api-server.ts";

let server: ApiServer;

beforeEach(async () => {
  server = await ApiServer.start({ host: "127.0.0.1", port: 0 });
  await server.pool.request({
    method: "PUT",
    path: "/v1/jobs/shop",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ compose: "services: { web: { image: a } }" }),
  });
  server.pass(2_000);
});

afterEach(() => server.stop());

const PATH = "/v1/tasks/shop.web.1/exec";
const EXEC = { command: ["id"] };

/** A WebSocket of the API, with everything that it has received. */
class Client {
  readonly received: Buffer[] = [];
  readonly socket: WebSocket;
  readonly closed: Promise<unknown>;

  constructor(path: string = PATH) {
    const { socketPath } = server.api.addresses;
    this.socket = new WebSocket(`ws://localhost${path}`, {
      createConnection: () => connect(socketPath),
    });
    this.socket.on("message", (data: Buffer) => this.received.push(data));
    this.closed = once(this.socket, "close");
  }
}

/** The status with which the server answers a handshake over TCP; 101 if it accepts. */
async function statusOf(headers: Readonly<Record<string, string>>, path = PATH): Promise<number> {
  const url = (server.api.addresses.url ?? "").replace("http", "ws");
  const socket = new WebSocket(`${url}${path}`, { headers });
  return new Promise((resolve) => {
    socket.once("open", () => {
      socket.terminate();
      resolve(101);
    });
    socket.once("unexpected-response", (_request, response) => {
      response.resume();
      resolve(response.statusCode ?? 0);
    });
  });
}

test("over TCP, a channel needs the admin token, and web pages of other sites are refused", async () => {
  const authorization = `Bearer ${ADMIN_TOKEN}`;
  expect(await statusOf({ authorization })).toBe(101);
  expect(await statusOf({})).toBe(401);
  expect(await statusOf({ authorization: "Bearer wrong" })).toBe(401);
  expect(await statusOf({ authorization, origin: "https://example.com" })).toBe(403);
  expect(await statusOf({ authorization }, "/v1/tasks/shop.web.9/exec")).toBe(404);
  expect(await statusOf({ authorization }, "/v1/nothing")).toBe(404);
});

test("both ends send messages, and closing the socket ends the channel", async () => {
  server.backend.echoes = true;
  const client = new Client();
  await once(client.socket, "open");
  client.socket.send(encodeControl(EXEC));
  const message = encodeInput({ kind: "stdin", data: Buffer.from([0, 255, 10]) });
  client.socket.send(message);
  await vi.waitFor(() => expect(client.received).toHaveLength(2));
  const [request, echoed] = client.received;
  expect(decodeControl(request ?? Buffer.alloc(0))).toMatchObject({ kind: "exec", ...EXEC });
  expect(echoed).toEqual(Buffer.from(message));
  expect(server.backend.openStreams).toBe(1);
  client.socket.terminate();
  await vi.waitFor(() => expect(server.backend.openStreams).toBe(0));
});

test.each([
  ["a command that is missing", encodeControl({}), "invalid"],
  ["an unknown option", encodeControl({ ...EXEC, detach: true }), "invalid"],
  ["something else than a frame", Buffer.from("ls"), "invalid"],
  ["a task that cannot run commands", encodeControl(EXEC), "engine-refused"],
])("the last message is a fault after %s", async (_, first, code) => {
  const client = new Client();
  await once(client.socket, "open");
  client.socket.send(first);
  await client.closed;
  const outputs = client.received.map((data) => decodeOutput(data, (json) => JSON.parse(json)));
  expect(outputs).toMatchObject([{ kind: "fault", fault: { code } }]);
});

test("an ordinary request is refused, and other upgrades are ignored", async () => {
  const { statusCode, body } = await server.pool.request({ method: "GET", path: PATH });
  expect([statusCode, await body.json()]).toMatchObject([400, { code: "invalid" }]);
  // Some HTTP clients offer HTTP/2 with every request.
  const socket = connect(server.api.addresses.socketPath);
  const lines = ["GET /healthz HTTP/1.1", "Host: localhost", "Connection: Upgrade, close"];
  socket.write(`${[...lines, "Upgrade: h2c"].join("\r\n")}\r\n\r\n`);
  expect(await text(socket)).toMatch(/^HTTP\/1\.1 200 /u);
});

test("the API can close while channels are open", async () => {
  server.backend.echoes = true;
  const client = new Client();
  await once(client.socket, "open");
  client.socket.send(encodeControl(EXEC));
  await vi.waitFor(() => expect(client.received).toHaveLength(1));
  await server.api.close();
  await client.closed;
});
