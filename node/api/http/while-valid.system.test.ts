import { createHash } from "node:crypto";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { WebSocket } from "ws";
import { formatApiToken } from "../../../io/api-token.ts";
import { encodeControl } from "../../../lib/channel.ts";
import { ApiServer } from "../../../test/fixtures/api-server.ts";
import { tokenCreate } from "../../../test/fixtures/tokens.ts";
import type { UserCommand } from "../../core/request.ts";
import { whileValid } from "./while-valid.ts";

const secret = new Uint8Array(32).fill(1);
const authorization = `Bearer ${formatApiToken({ secret, fingerprint: "0".repeat(64) })}`;
const PATIENT = { timeout: 20_000 };
const EXEC = "/v1/tasks/shop.web.1/exec";

let server: ApiServer;

beforeEach(async () => {
  server = await ApiServer.start();
  await write(tokenCreate("ops", { digest: createHash("sha256").update(secret).digest("hex") }));
  await server.pool.request({
    method: "PUT",
    path: "/v1/jobs/shop",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ compose: "services: { web: { image: a } }" }),
  });
  server.backend.echoes = true;
});

afterEach(() => server.stop());

async function write(command: UserCommand): Promise<void> {
  const request = { kind: "write", key: command.kind, command } as const;
  expect(await server.backend.request(request, 1_000)).toMatchObject({ kind: "ok" });
}

const revoke = (): Promise<void> => write({ kind: "token-revoke", name: "ops" });

/** How often the node has asked the manager whose the token is. */
function checks(): number {
  return server.backend.asked.filter((each) => JSON.stringify(each).includes("token-holder"))
    .length;
}

/** A connection that has sent a request's headers, and that never closes by itself. */
function begin(line: string, ...headers: string[]): { socket: Socket; answer: () => string } {
  const socket = connect({ path: server.api.addresses.socketPath, allowHalfOpen: true });
  onTestFinished(() => void socket.destroy());
  let answer = "";
  socket.on("data", (chunk) => (answer += String(chunk))).on("error", () => undefined);
  const all = [`${line} HTTP/1.1`, "Host: orch", `Authorization: ${authorization}`, ...headers];
  socket.write(`${all.join("\r\n")}\r\n\r\n`);
  return { socket, answer: () => answer };
}

/** Only a write shows that the node has closed both directions. */
async function expectClosed(socket: Socket): Promise<void> {
  await expect.poll(() => (socket.write(" "), socket.destroyed), PATIENT).toBe(true);
}

test.each([
  [false, /^HTTP.1.1 200/],
  [true, /^HTTP.1.1 401[^]*was revoked/],
])("a late body counts only while its token is valid (revoked: %s)", async (isRevoked, answer) => {
  // The handler of this route does not show the token to the manager.
  const json = ["Content-Type: application/json", "Content-Length: 2"];
  const backup = begin("POST /v1/cluster/backup", ...json);
  await expect.poll(checks, PATIENT).toBeGreaterThan(0);
  if (isRevoked) await revoke();
  await expect.poll(checks, PATIENT).toBeGreaterThan(checks());
  backup.socket.write("{}");
  await expect.poll(backup.answer, PATIENT).toMatch(answer);
});

test("an endless body loses its connection with its token", async () => {
  const bytes = ["Content-Type: application/octet-stream", "Content-Length: 100000"];
  const { socket } = begin("PUT /v1/configs/big", ...bytes);
  await expect.poll(checks, PATIENT).toBeGreaterThan(0);
  await revoke();
  await expectClosed(socket);
});

test("a refused WebSocket loses its connection", async () => {
  const upgrade = ["Connection: upgrade", "Upgrade: websocket"];
  const { socket, answer } = begin("GET /v1/tasks/shop.web.9/exec", ...upgrade);
  await expect.poll(answer, PATIENT).toMatch(/^HTTP.1.1 404/);
  await expectClosed(socket);
});

test("a stream lasts as long as its token, and then says why it ends", async () => {
  const { answer } = begin("GET /v1/events");
  await expect.poll(checks, PATIENT).toBeGreaterThan(1);
  expect(server.backend.openStreams).toBe(1);
  await revoke();
  await expect.poll(answer, PATIENT).toMatch(/event: fault\n.*was revoked/);
  await expect.poll(() => server.backend.openStreams, PATIENT).toBe(0);
});

test("a channel loses its connection with its token, even if its client reads nothing", async () => {
  const socket = connect(server.api.addresses.socketPath);
  const options = { headers: { authorization }, createConnection: () => socket };
  const client = new WebSocket(`ws://localhost${EXEC}`, options).on("error", () => undefined);
  await once(client, "open");
  client.pause();
  client.send(encodeControl({ command: ["cat"] }));
  for (let sent = 0; sent < 64; sent++) client.send(Buffer.alloc(256 << 10));
  await expect.poll(() => server.backend.itemsTaken, PATIENT).toBeGreaterThan(0);
  await revoke();
  await expectClosed(socket);
  await expect.poll(() => server.backend.openStreams, PATIENT).toBe(0);
});

test("a source is told to end, and its channel fails even if it hangs", async () => {
  const refused = new AbortController();
  let told: AbortSignal | undefined;
  const open = async function* (_input: unknown, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    told = signal;
    yield await new Promise<Uint8Array>(() => undefined);
  };
  const never = new AbortController().signal;
  const answer = whileValid({ kind: "channel", open }, refused.signal);
  const messages = answer.kind === "channel" ? answer.open(open(null, never), never) : null;
  const next = messages?.[Symbol.asyncIterator]().next();
  refused.abort(new Error("revoked"));
  await expect(next).rejects.toThrow("revoked");
  expect(told?.aborted).toBe(true);
});

async function openEvents(headers: Record<string, string>): Promise<number> {
  const { statusCode, body } = await server.pool.request({
    method: "GET",
    path: "/v1/events",
    headers,
  });
  onTestFinished(() => void body.on("error", () => undefined).destroy());
  return statusCode;
}

test("the streams of tokens, as those of the published page, leave the admin room on the socket", async () => {
  for (let nth = 0; nth < 128; nth++) await openEvents({ authorization });
  expect([await openEvents({ authorization }), await openEvents({})]).toEqual([429, 200]);
});
