import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { type Dispatcher, request } from "undici";
import { afterEach, beforeEach, expect, test } from "vitest";
import { WebSocket } from "ws";
import type { LoginView } from "../../contract/page.ts";
import { formatApiToken } from "../../io/api-token.ts";
import { UNKNOWN_TOKEN } from "../../state/tokens.ts";
import { sendEvents, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { clusterView } from "../../test/fixtures/views.ts";
import { parseAnswer } from "../boundary.ts";
import { sealLogin } from "./login.ts";
import { pageServer, PER_MINUTE } from "./server.ts";
import { LIMITS } from "./viewers.ts";

/* The server without a proxy, in front of an API that knows some tokens. */

const KEY = randomBytes(32);
const TOKEN = newToken();
const OWN = { host: "orch.site.test", origin: "https://orch.site.test", "x-real-ip": "192.0.2.1" };

let api: TestApi;
let app: Awaited<ReturnType<typeof pageServer>>;
let url: string;
let valid: Set<string>;
let endedLogins: string[];
let hasManager: boolean;
const sockets: WebSocket[] = [];

function newToken(): string {
  return formatApiToken({ secret: randomBytes(32), fingerprint: "0".repeat(64) });
}

beforeEach(async () => {
  valid = new Set([TOKEN]);
  endedLogins = [];
  hasManager = true;
  api = await TestApi.start({
    "GET /v1/caller": (seen, ...rest) => {
      const id = seen.headers.authorization?.slice("Bearer ".length) ?? "";
      const token = { id, name: "anna", role: "view", jobs: [], grants: [], endedLogins };
      return (valid.has(id) ? sendJson({ token }) : sendJson(UNKNOWN_TOKEN, 401))(seen, ...rest);
    },
    "POST /v1/caller/logouts": (seen, ...rest) => {
      const lack = { code: "no-manager", message: "There is no manager", hint: "", details: {} };
      if (!hasManager) return sendJson(lack, 503)(seen, ...rest);
      endedLogins.push(/"login":"(.*?)"/.exec(seen.body)?.[1] ?? "");
      return sendJson({ version: null, changed: true })(seen, ...rest);
    },
    "GET /v1/cluster": sendJson(clusterView()),
    "GET /v1/events": sendEvents("none"),
    "*": sendJson([]),
  });
  const settings = { domain: OWN.host, key: KEY.toString("base64url"), socket: "" };
  const files = new Map([["index.html", { type: "text/html", bytes: Buffer.from("page") }]]);
  app = await pageServer({ ...settings, apiSocket: api.socketPath }, files);
  url = await app.listen({ host: "127.0.0.1", port: 0 });
});

afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.terminate();
  await app.close();
  await api.stop();
});

async function logIn(token: unknown, changes: object = {}): Promise<Dispatcher.ResponseData> {
  const form = await request(`${url}/login`, { headers: OWN });
  const { csrfToken } = parseAnswer<LoginView>(await form.body.text());
  const proof = { cookie: String(form.headers["set-cookie"]), "csrf-token": csrfToken };
  const headers = { ...OWN, ...proof, "content-type": "application/json", ...changes };
  const answer = await request(`${url}/login`, {
    method: "POST",
    headers,
    body: JSON.stringify({ token }),
  });
  await answer.body.dump();
  return answer;
}

async function statusOf(token: unknown, changes: object = {}): Promise<number> {
  return (await logIn(token, changes)).statusCode;
}

/** Returns the WebSocket, or the status of its refusal. */
async function openTab({ token = TOKEN, leftMs = 600_000, key = KEY, id = "a" } = {}): Promise<
  WebSocket | number
> {
  const cookie = `__Host-orch-login=${await sealLogin({ id, token, untilMs: Date.now() + leftMs }, key)}`;
  const socket = new WebSocket(`${url}/live`, { headers: { ...OWN, cookie } });
  sockets.push(socket.on("error", () => undefined));
  return new Promise((resolve) => {
    socket.once("open", () => resolve(socket));
    socket.once("unexpected-response", (_request, { statusCode = 0 }) => resolve(statusCode));
  });
}

function stateOf(tab: WebSocket | number): number {
  return typeof tab === "number" ? tab : tab.readyState;
}

test("the cookie hides the token, and only this host gets it, over HTTPS", async () => {
  const cookie = String((await logIn(` ${TOKEN}\n`)).headers["set-cookie"]);
  expect(cookie).toMatch(
    /^__Host-orch-login=[\w.-]+; Max-Age=86400; Path=\/; HttpOnly; Secure; SameSite=Strict$/,
  );
  const parts = cookie.split(/[=.;]/).map((part) => Buffer.from(part, "base64url").toString());
  expect([cookie, ...parts].join()).not.toContain("orchapi1");
});

async function loggedIn(): Promise<Record<string, string>> {
  const form = await request(`${url}/login`, { headers: OWN });
  const { csrfToken } = parseAnswer<LoginView>(await form.body.text());
  const login = await sealLogin({ id: "a", token: TOKEN, untilMs: Date.now() + 600_000 }, KEY);
  const cookie = `__Host-orch-login=${login}; ${String(form.headers["set-cookie"])}`;
  return { ...OWN, cookie, "csrf-token": csrfToken };
}

test("without a manager, logging out deletes the cookie, and says that a copy may work", async () => {
  hasManager = false;
  const answer = await request(`${url}/logout`, { method: "POST", headers: await loggedIn() });
  expect(answer.statusCode).toBe(503);
  expect(await answer.body.text()).toContain("a copy of its cookie may still work");
  expect(String(answer.headers["set-cookie"])).toMatch(/^__Host-orch-login=;/);
});

test("logging out ends every copy of the cookie, but no other login with the token", async () => {
  const [copy, other] = [await openTab(), await openTab({ id: "b" })];
  const headers = await loggedIn();
  await (await request(`${url}/logout`, { method: "POST", headers })).body.dump();
  const again = await request(`${url}/login`, { headers });
  expect(await again.body.json()).toMatchObject({ holder: null });
  expect(await openTab()).toBe(401);
  await expect.poll(() => stateOf(copy), { timeout: 30_000 }).toBe(WebSocket.CLOSED);
  expect(stateOf(other)).toBe(WebSocket.OPEN);
});

test("a text that is no API token never reaches the socket, which would take it for an admin", async () => {
  for (const text of ["", "admin", null, { toString: 1 }, TOKEN.slice(0, -1)])
    expect(await statusOf(text)).toBe(401);
  expect([await openTab({ token: "" }), api.seen]).toEqual([401, []]);
});

test.each([
  { origin: "https://shop.site.test" },
  { origin: "https://orch.site.test:8443" },
  { origin: "http://orch.site.test" },
  { origin: "null" },
  { origin: undefined },
  { "csrf-token": "other" },
  { cookie: "" },
])("a login with %j is refused", async (changes) => {
  expect([await statusOf(TOKEN, changes), api.seen]).toEqual([403, []]);
});

test.each([
  ["/", "document", 200],
  ["/", "iframe", 403],
  ["/login", "script", 403],
  ["/login", "document", 403],
])("a sibling domain that asks for %s as a %s gets %i", async (path, use, status) => {
  const headers = { "sec-fetch-site": "same-site", "sec-fetch-dest": use };
  const answer = await request(url + path, { headers });
  await answer.body.dump();
  expect(answer.statusCode).toBe(status);
  expect(answer.headers["content-security-policy"]).toContain("frame-ancestors 'none'");
});

test("failed logins close the form for their own network, and for nothing else", async () => {
  for (let count = 0; count <= PER_MINUTE.failedLogins; count++) {
    expect(await statusOf(TOKEN)).toBe(200);
    const stranger = { "x-real-ip": `2001:db8::${count + 1}` };
    expect(await statusOf(newToken(), stranger)).toBe(count < PER_MINUTE.failedLogins ? 401 : 429);
  }
  expect(await statusOf(TOKEN, { "x-real-ip": "2001:db8::ffff" })).toBe(429);
  expect(await statusOf(TOKEN, { "x-real-ip": "2001:db8:0:1::1" })).toBe(200);
});

test("a token from a mail is accepted, and mistyped ones lock nobody out", async () => {
  for (let count = 0; count <= PER_MINUTE.failedLogins; count++)
    expect(await statusOf(TOKEN.slice(0, -1))).toBe(401);
  const [start, end] = [TOKEN.slice(0, 70), TOKEN.slice(70)];
  for (const text of [`"${TOKEN}"`, `“${start} ${end}”.`, `> ${start}\r\n> ${end}`])
    expect(await statusOf(text)).toBe(200);
});

test("a cookie that is too old, or from another key, opens no page", async () => {
  expect([await openTab({ leftMs: -1_000 }), await openTab({ key: randomBytes(32) })]).toEqual([
    401, 401,
  ]);
});

test("an open page ends with its login, and with its token", async () => {
  const [short, long] = [await openTab({ leftMs: 5_000 }), await openTab()];
  await expect.poll(() => stateOf(short)).toBe(WebSocket.CLOSED);
  expect(stateOf(long)).toBe(WebSocket.OPEN);
  valid.clear();
  await expect.poll(() => stateOf(long)).toBe(WebSocket.CLOSED);
  const senders = new Set(api.seen.map(({ headers }) => headers.authorization));
  expect([...senders]).toEqual([`Bearer ${TOKEN}`]);
});

test("the tabs of a token and the tokens of a node are limited, and a closed tab makes room", async () => {
  for (let count = 0; count < LIMITS.tabsPerToken; count++) await openTab();
  expect(await openTab()).toBe(429);
  const others = Array.from({ length: LIMITS.tokens }, newToken);
  valid = new Set([TOKEN, ...others]);
  const [last = "", ...first] = others;
  for (const token of first) expect(stateOf(await openTab({ token }))).toBe(WebSocket.OPEN);
  expect(await openTab({ token: last })).toBe(429);
  sockets.at(-2)?.close();
  await expect.poll(async () => stateOf(await openTab({ token: last }))).toBe(WebSocket.OPEN);
});

test("a page that sends far more than a person can is closed", async () => {
  const tab = await openTab();
  if (typeof tab === "number") throw new Error(`refused with ${tab}`);
  for (let id = 0; id < 3 * LIMITS.messagesPerCheck; id++)
    tab.send(JSON.stringify({ kind: "show", id, subject: { kind: "nodes" } }));
  expect((await once(tab, "close"))[0]).toBe(1006);
});
