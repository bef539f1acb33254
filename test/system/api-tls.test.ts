import { createPublicKey } from "node:crypto";
import { once } from "node:events";
import {
  appendFileSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { connect as connectPlain, createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { connect, createServer as createTlsServer, type TLSSocket } from "node:tls";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { formatApiToken, parseApiToken } from "../../io/api-token.ts";
import type { KeyPair } from "../../node/features/ingress/certificates/kinds.ts";
import { newKey } from "../../node/features/ingress/certificates/pem.ts";
import { certify, newLeaf, newRoot } from "../../node/features/ingress/certificates/signing.ts";
import { ownAddresses } from "../fixtures/loopback.ts";
import { orch, type OrchFinished, spawnOrch } from "../fixtures/orch-process.ts";
import { patient, RealCluster, type RealNode, sleepers } from "../fixtures/real-cluster.ts";
import { Laptop } from "../fixtures/sshd.ts";

// n1 holds the log. n2 holds none, and has the user's certificate. n3 becomes a worker.

const PRELOAD = new URL("../fixtures/shifted-date.ts", import.meta.url).href;
const PORT = 7443;
const NOT_SENT = /The token was not sent/;

let cluster: RealCluster;
let dates = "";
let token = "";
let root = "";
let userRoot: KeyPair;
/** These take half a minute, so they run beside the other tests. */
let slow: Promise<readonly string[]>;
let quietCommand: Promise<OrchFinished>;
const servers: Server[] = [];

const urlOf = (n: number): string => `https://${cluster.node(n).publish}:${PORT}`;
const socketOf = (n: number): string => `unix://${cluster.node(n).socketPath}`;
const tls = (node: RealNode): string[] => ["--api-tls", `${node.publish}:${PORT}`];
const setDate = (aheadMs: number): void => writeFileSync(join(dates, "n1"), String(aheadMs));
const file = (name: string): string => join(cluster.folder, name);

beforeAll(async () => {
  dates = mkdtempSync(join(tmpdir(), "orch-d-"));
  const environment = { NODE_OPTIONS: `--import=${PRELOAD}`, ORCH_TEST_DATES: dates };
  cluster = await RealCluster.start({ nodes: 0, spare: 3, environment });
  const [n1, n2, n3] = [cluster.node(1), cluster.node(2), cluster.node(3)];
  userRoot = await newRoot(Date.now());
  writeFileSync(file("user-root.pem"), userRoot.chain);
  await writeUserFiles();
  n1.spawn("init", ...tls(n1));
  await n1.ready();
  const joining = await n1.get<{ token: string }>("/v1/nodes/token");
  const words = ["join", n1.listen, "--token", joining.token, "--no-vote"];
  const files = ["--api-tls-cert", file("cert.pem"), "--api-tls-key", file("key.pem")];
  n2.spawn(...words, ...tls(n2), ...files);
  n3.spawn(...words, ...tls(n3));
  await Promise.all([n2.ready(), n3.ready()]);
  token = await createToken("ops");
  root = (await n2.orch("token", "ca")).stdout;
  slow = Promise.all([silentStranger(), slowUpload(), endlessHeaders()]);
  slow.catch(() => undefined);
}, 120_000);

afterAll(async () => {
  for (const server of servers) server.close();
  await cluster.stop();
  rmSync(dates, { recursive: true, force: true });
});

async function createToken(name: string): Promise<string> {
  const made = await cluster.node(1).orch("token", "create", name, "--role", "admin", "-q");
  if (made.code !== 0) throw new Error(made.stderr);
  return made.stdout.trim();
}

async function writeUserFiles(): Promise<KeyPair> {
  const pair = await newLeaf(userRoot, cluster.node(2).publish, Date.now());
  writeFileSync(file("cert.pem"), pair.chain);
  writeFileSync(file("key.pem"), pair.key);
  return pair;
}

function run(host: string, words: string, more = {}, input = ""): Promise<OrchFinished> {
  return orch(words.split(" "), { ORCH_HOST: host, ORCH_TOKEN: token, ...more }, input);
}

/** A connection as curl makes it: the root and the address must both fit. */
async function open(n: number, ca = root, localAddress = "127.0.0.1"): Promise<TLSSocket> {
  const host = cluster.node(n).publish;
  const secure = connect({ host, ca, socket: connectPlain({ host, port: PORT, localAddress }) });
  await once(secure, "secureConnect");
  return secure;
}

/** Everything that arrives until the node closes the connection. */
function answerOn(socket: Socket): Promise<string> {
  let text = "";
  socket.on("data", (chunk) => (text += String(chunk))).on("error", () => undefined);
  return new Promise((resolve) => socket.once("close", () => resolve(text)));
}

function head(line: string, bearer: string, more = ""): string {
  const type = "Content-Type: application/octet-stream";
  return `${line} HTTP/1.1\r\nHost: orch\r\nAuthorization: Bearer ${bearer}\r\n${type}\r\n${more}\r\n`;
}

async function ask(socket: Promise<TLSSocket>, request: string): Promise<string> {
  (await socket).write(request);
  return answerOn(await socket);
}

async function silentStranger(): Promise<string> {
  return ask(open(1), "GET /v1/jobs HTTP/1.1\r\n");
}

/** Takes longer than a client on loopback may. */
async function slowUpload(): Promise<string> {
  const socket = await open(1);
  const answer = answerOn(socket);
  socket.write(head("PUT /v1/configs/slow", token, "Content-Length: 33\r\nConnection: close\r\n"));
  for (let sent = 0; sent < 33; sent++) {
    await delay(1_000);
    socket.write("x");
  }
  return answer;
}

/** After one valid request, the connection shows no token again, but it never pauses. */
async function endlessHeaders(): Promise<string> {
  const socket = await open(1);
  socket.write(`${head("GET /v1/jobs", token)}GET /v1/jobs HTTP/1.1\r\nX: `);
  const dripping = setInterval(() => socket.write("x"), 1_000);
  return answerOn(socket).finally(() => clearInterval(dripping));
}

/** The certificate on the port of n2. */
async function served(): Promise<string | undefined> {
  const socket = await open(2, userRoot.chain);
  const pem = socket.getPeerX509Certificate()?.toString();
  socket.destroy();
  return pem;
}

async function listen(server: Server, name: string): Promise<string> {
  servers.push(server);
  await once(server.listen(file(name)), "listening");
  return `unix://${file(name)}`;
}

test("an address and a token are enough to deploy, wait, read output and run a command", async () => {
  const dead = `https://${ownAddresses().host}:${PORT}`;
  // A later test makes n3 a worker, which would end a task there together with its quiet command.
  const placement = "deploy: {placement: {constraints: [node.hostname != n3]}, ";
  const compose = sleepers(1).replace("deploy: {", placement);
  const deployed = await run(`${dead},${urlOf(1)}`, "run --name shop -", {}, compose);
  expect(deployed).toMatchObject({ code: 0 });
  await vi.waitFor(async () => {
    expect((await run(urlOf(1), "logs shop")).stdout).toContain("up shop.web");
  }, patient);
  quietCommand = run(urlOf(1), "exec shop.web.1 sleep 23");
  const echoed = await run(urlOf(3), "exec -i shop.web.1 cat", {}, "hello");
  expect(echoed).toMatchObject({ code: 0, stdout: "hello" });
});

test("the port takes only API tokens, and says so", async () => {
  const admin = readFileSync(join(cluster.node(1).dataDir, "admin.token"), "utf8").trim();
  for (const [path, bearer] of [
    ["/v1/jobs", admin],
    ["/healthz", ""],
  ] as const)
    expect(await ask(open(1), head(`GET ${path}`, bearer))).toMatch(/ 401 [^]*orch token create/);
  const close = "Connection: close\r\n";
  expect(await ask(open(1), head("GET /v1/jobs", token, close))).toMatch(/^HTTP.1.1 200/);
  const bare = await run(urlOf(1), "ps", { ORCH_TOKEN: "" });
  expect(bare).toMatchObject({ code: 77, stderr: expect.stringContaining("into ORCH_TOKEN") });
});

test("a stranger gets one answer: its body is not awaited, and its further tokens are not checked", async () => {
  const wrong = formatApiToken({ secret: new Uint8Array(32), fingerprint: "0".repeat(64) });
  const upload = head("PUT /v1/configs/big", wrong, "Content-Length: 100000\r\n");
  expect(await ask(open(1), upload)).toMatch(/^HTTP.1.1 401/);
  const sneaked = head("PUT /v1/configs/sneaked", token, "Content-Length: 0\r\n");
  const answers = await ask(open(1), head("GET /v1/jobs", wrong) + sneaked);
  expect(answers.match(/HTTP.1.1 \d+/g)).toEqual(["HTTP/1.1 401"]);
  expect(await cluster.node(1).request("/v1/configs/sneaked")).toMatchObject({ status: 404 });
  expect(await ask(open(1), head("GET /v1/jobs", "x".repeat(17_000)))).toMatch(/^HTTP.1.1 413/);
});

test("an address that keeps failing gets no more handshakes, and others still do", async () => {
  const { host } = ownAddresses();
  let admitted = 0;
  for (; admitted < 1_000; admitted++) {
    const socket = await open(1, root, host).catch(() => null);
    if (socket === null) break;
    socket.destroy();
  }
  expect(admitted).toBeGreaterThanOrEqual(128);
  expect(admitted).toBeLessThan(1_000);
  expect(await run(urlOf(1), "job ls -q")).toMatchObject({ code: 0, stdout: "shop\n" });
});

test("the user's certificate is verified in the ordinary way, and can be replaced", async () => {
  const trusting = { NODE_EXTRA_CA_CERTS: file("user-root.pem") };
  expect(await run(urlOf(2), "job ls -q", trusting)).toMatchObject({ code: 0, stdout: "shop\n" });
  expect((await run(urlOf(2), "job ls -q")).stderr).toMatch(NOT_SENT);
  const before = await served();
  writeFileSync(file("key.pem"), newKey());
  expect(await served()).toBe(before);
  expect(cluster.node(2).logEnd()).toContain("so the API has the previous certificate");
  const { chain } = await writeUserFiles();
  expect(await served()).toBe(chain);
});

test("a context keeps its token in a file that only its user reads", async () => {
  const home = { XDG_CONFIG_HOME: cluster.folder };
  const path = file("orch/prod.token");
  const added = await orch(["context", "add", "prod", urlOf(1), "--token", "-"], home, token);
  expect(added).toMatchObject({ code: 0 });
  expect(statSync(path).mode & 0o777).toBe(0o600);
  expect(readFileSync(file("orch/contexts.json"), "utf8")).not.toContain(token);
  expect(await orch(["job", "ls", "-q", "--context", "prod"], home)).toMatchObject({ code: 0 });
  await orch(["context", "rm", "prod"], home);
  expect(existsSync(path)).toBe(false);
});

test("a worker passes commands on, sees nothing of the token, and serves no TLS itself", async () => {
  const idle = await open(3);
  idle.write(head("GET /v1/events?follow=true", token));
  const ended = answerOn(idle);
  expect(await cluster.node(1).orch("node", "demote", "n3")).toMatchObject({ code: 0 });
  await ended;
  await expect(open(3)).rejects.toMatchObject({ code: "ECONNRESET" });
  const seen: Buffer[] = [];
  const tap = createServer((client) => {
    const worker = connectPlain(cluster.node(3).socketPath);
    for (const side of [client, worker])
      side.on("data", (chunk: Buffer) => seen.push(chunk)).on("error", () => undefined);
    client.pipe(worker).pipe(client);
  });
  const tapped = await listen(tap, "tap.sock");
  const content = "marked ".repeat(300_000);
  const echoed = await run(tapped, "exec -i shop.web.1 cat", {}, content);
  expect([echoed.code, echoed.stderr, echoed.stdout === content]).toEqual([0, "", true]);
  const bytes = Buffer.concat(seen);
  expect(bytes.length).toBeGreaterThan(2 * content.length);
  const parsed = parseApiToken(token);
  const secret = "secret" in parsed ? Buffer.from(parsed.secret) : "";
  const marks = [token.split("-")[1] ?? "", secret, "Bearer", "marked"];
  expect(marks.filter((mark) => bytes.includes(mark))).toEqual([]);
  expect(await run(`http://${cluster.node(3).api}`, "job ls -q")).toMatchObject({ code: 0 });
  expect((await run(socketOf(3), "node leave")).stderr).toContain("needs the name of the node");
});

test("through ssh to a worker, only a token reaches the cluster", async () => {
  const laptop = new Laptop();
  onTestFinished(() => laptop.stop());
  // The laptop offers its variables, and the worker's sshd keeps them.
  appendFileSync(laptop.configFile, "SendEnv ORCH_TOKEN ORCH_MARK\n");
  const force = `ForceCommand env >>${file("sent")}; exec sh -c "$SSH_ORIGINAL_COMMAND"`;
  const sshd = await laptop.startSshd({ settings: `AcceptEnv ORCH_*\n${force}` });
  const host = `ssh://${sshd.address()}${cluster.node(3).dataDir}`;
  const echoed = await run(
    host,
    "exec -i shop.web.1 cat",
    { ...laptop.environment, ORCH_MARK: "1" },
    "hello",
  );
  expect(echoed).toMatchObject({ code: 0, stdout: "hello" });
  expect(readFileSync(file("sent"), "utf8").match(/^ORCH_(MARK|TOKEN)/gm)).toEqual(["ORCH_MARK"]);
  const bare = await run(host, "job ls", { ...laptop.environment, ORCH_TOKEN: "" });
  expect(bare).toMatchObject({ code: 77, stderr: expect.stringContaining("is a worker") });
});

test("a node that answers in place of the API gets no request, whatever it shows", async () => {
  const other = await newRoot(Date.now());
  const key = newKey();
  const applicant = { publicKey: createPublicKey(key), names: ["localhost"] } as const;
  // Its name is that of the real root, so that only the signature gives it away.
  const forged = await certify({ key: other.key, chain: root }, applicant, Date.now());
  const trusted = await certify(userRoot, applicant, Date.now());
  const received: unknown[] = [];
  for (const [at, cert] of [forged + root, trusted + userRoot.chain].entries()) {
    const secure = createTlsServer({ key, cert }, (socket) => {
      socket.on("data", (chunk) => received.push(chunk)).on("error", () => undefined);
    });
    const impostor = createHttpServer((request) => received.push(request.headers));
    impostor.on("connect", (_request, wire) => {
      wire.write("HTTP/1.1 200 OK\r\n\r\n", () => secure.emit("connection", wire));
    });
    const lax = { NODE_TLS_REJECT_UNAUTHORIZED: "0", NODE_EXTRA_CA_CERTS: file("user-root.pem") };
    const refused = await run(await listen(impostor, `impostor${at}.sock`), "ps", lax);
    expect(refused).toMatchObject({ code: 77, stderr: expect.stringMatching(NOT_SENT) });
  }
  expect(received).toEqual([]);
});

test("the page gets its data through a worker", async () => {
  const ui = spawnOrch(["ui", "--no-open"], { ORCH_HOST: socketOf(3), ORCH_TOKEN: token }, "pipe");
  onTestFinished(() => void ui.kill());
  let notes = "";
  ui.stderr?.on("data", (piece) => (notes += String(piece)));
  const [url] = await once(ui.stdout ?? ui, "data");
  await vi.waitFor(() => expect(notes).toContain("with the rights of your token"), patient);
  const page = new WebSocket(`${String(url).trim()}live`);
  onTestFinished(() => page.close());
  let messages = "";
  page.addEventListener("message", ({ data }) => (messages += String(data)));
  await once(page, "open");
  page.send(JSON.stringify({ kind: "show", id: 1, subject: { kind: "overview" } }));
  await vi.waitFor(() => expect(messages).toMatch(/^(?=.*"kind":"live")(?=.*"shop")/), patient);
});

test("slow headers are cut off, also after a valid request, but no slow upload or command", async () => {
  const ok = expect.stringMatching(/^HTTP.1.1 200/);
  expect(await slow).toEqual(["", ok, ok]);
  expect(await quietCommand).toMatchObject({ code: 0 });
}, 90_000);

test("after the CA is replaced, old tokens and their streams end, and new ones work at once", async () => {
  const environment = { ORCH_HOST: socketOf(2), ORCH_TOKEN: token };
  const following = spawnOrch(["logs", "-f", "shop"], environment, "pipe");
  const exit = once(following, "exit");
  await once(following.stdout ?? following, "data");
  const rotated = await cluster.node(2).request("/v1/api-ca/rotate", { method: "POST" });
  expect(rotated).toMatchObject({ status: 200 });
  expect(await exit).toEqual([77, null]);
  expect((await run(socketOf(2), "ps")).stderr).toMatch(/CA was replaced, create the token again/);
  expect(await ask(open(2, userRoot.chain), head("GET /v1/jobs", token))).toMatch(/ 401 /);
  token = await createToken("ops");
  for (const host of [urlOf(1), socketOf(2), socketOf(3)])
    expect(await run(host, "job ls -q")).toMatchObject({ code: 0, stdout: "shop\n" });
});

test("an expired certificate is refused, and the node renews it without a restart", async () => {
  // The manager now signs certificates that have expired for everybody else.
  setDate(-3 * 86_400_000);
  await vi.waitFor(async () => {
    expect((await run(urlOf(1), "ps")).stderr).toMatch(/The token was not sent.*has expired/);
  }, patient);
  setDate(0);
  await vi.waitFor(async () => {
    expect(await run(urlOf(1), "job ls -q")).toMatchObject({ code: 0, stdout: "shop\n" });
  }, patient);
});
