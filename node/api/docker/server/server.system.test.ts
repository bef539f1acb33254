import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, readlinkSync, rmSync } from "node:fs";
import { statSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer as createHttpServer, type RequestListener } from "node:http";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import { Client } from "undici";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { engineAddresses } from "../../../../runtime/docker/address.ts";
import { askEngine } from "../../../../runtime/docker/client.ts";
import { memoryBackend, MemoryNode } from "../../../../test/fixtures/api-server.ts";
import type { DockerAnswer } from "../../../../test/fixtures/docker-api.ts";
import { NodeWorld } from "../../../../test/fixtures/node-world.ts";
import { DockerSockets } from "./sockets.ts";

const root = mkdtempSync(join(tmpdir(), "orch-d-"));
afterAll(() => rmSync(root, { recursive: true }));
const newFolder = (): string => mkdtempSync(`${root}/`);

const { world, a } = NodeWorld.founded();
const loop = new MemoryNode(world, a);
const backend = memoryBackend(loop, a);
const UNLINKED = { link: null, group: null };

function socketsOf(engine: string, log: (line: string) => void = () => {}): DockerSockets {
  const sockets = new DockerSockets({
    loop,
    backend,
    network: { isConnected: () => false, bulk: async function* () {} },
    vault: {
      login: async (source) =>
        source === "r.example/a/b"
          ? { kind: "password", username: "cluster", password: "p" }
          : null,
    },
    engineAddresses: () => [{ kind: "socket", path: engine }],
    log,
  });
  onTestFinished(() => sockets.close());
  return sockets;
}

/** Returns the socket of a node. Its engine gives each request for `/raw` to `hijack`. */
async function start(
  answer: RequestListener | null,
  hijack?: (socket: Socket) => void,
): Promise<string> {
  const folder = newFolder();
  const http = createHttpServer((request, response) => {
    response.setHeader("content-type", "application/json");
    if (["/version", "/_ping"].includes(request.url ?? "")) response.end('{"ApiVersion":"1.43"}');
    else answer?.(request, response);
  });
  const engine = createServer({ allowHalfOpen: true }, (socket) => {
    socket
      .on("error", () => {})
      .once("data", (bytes: Buffer) => {
        const isRaw = bytes.includes("POST /raw ");
        socket.pause().unshift(isRaw ? bytes.subarray(bytes.indexOf("\r\n\r\n") + 4) : bytes);
        if (isRaw) hijack?.(socket);
        else http.emit("connection", socket.resume());
      });
  });
  await once(engine.listen(join(folder, "e")), "listening");
  onTestFinished(() => void engine.close());
  return socketsOf(join(folder, "e")).open(folder, UNLINKED);
}

function clientOf(socketPath: string): Client {
  const client = new Client("http://docker", { connect: { socketPath } });
  onTestFinished(() => client.destroy());
  return client;
}

async function ask(
  socket: string,
  line: string,
  sent?: object,
  headers = {},
): Promise<DockerAnswer> {
  const [method = "", path = ""] = line.split(" ");
  const body = sent === undefined ? null : JSON.stringify(sent);
  const answer = await clientOf(socket).request({ method, path, body, headers });
  return { status: answer.statusCode, body: JSON.parse((await answer.body.text()) || "null") };
}

test("one connection carries requests for orch and for the engine, even if they come at once", async () => {
  const seen: string[] = [];
  const path = await start((request, response) => {
    void text(request).then((body) =>
      response.end(`answer ${seen.push(`${request.url} ${body}`)}`),
    );
  });
  const chunks = "Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1;x\r\n}\r\n0\r\n\r\n";
  const socket = connect(path);
  for (const [line, rest] of [
    ["POST /v1.54/build", chunks],
    ["HEAD /_ping", "\r\n"],
    ["POST /containers/create", chunks],
    ["GET http://docker/swarm/unlockkey", "Connection: close\r\n\r\n"],
  ])
    socket.write(`${line} HTTP/1.1\r\nHost: docker\r\n${rest}`);
  expect(await text(socket)).toMatch(
    /answer 1.*Api-Version: 1.43.*active\/manager.*answer 2.*UnlockKey/s,
  );
  expect(seen).toEqual(["/v1.43/build {}", "/containers/create {}"]);
});

test.each([
  ["101 UPGRADED", "Connection: Upgrade\r\nUpgrade: tcp\r\n"],
  ["200 OK", ""],
])(
  "a hijack with %s carries every byte, and output after the input's end",
  async (status, lines) => {
    const head = `HTTP/1.1 ${status}\r\n\r\n`;
    const path = await start(null, (socket) => {
      socket.write(head);
      socket.on("end", () => socket.end("bye")).pipe(socket, { end: false });
    });
    const input = randomBytes(1 << 20).toString("hex");
    const socket = connect(path).end(
      `POST /raw HTTP/1.1\r\n${lines}Content-Length: 2\r\n\r\n{}${input}`,
    );
    expect((await buffer(socket)).equals(Buffer.from(`${head}{}${input}bye`))).toBe(true);
  },
);

test("an answer arrives although the engine has not read the upload", async () => {
  const answer = "HTTP/1.1 400 Bad Request\r\nContent-Length: 2\r\n\r\nno";
  const path = await start(null, (socket) => socket.write(answer, () => socket.destroy()));
  const socket = connect(path).on("error", () => {});
  let received = "";
  socket.on("data", (bytes) => (received += bytes.toString()));
  socket.write(`POST /raw HTTP/1.1\r\nContent-Length: 9000000\r\n\r\n${"x".repeat(2 << 20)}`);
  await once(socket, "end");
  expect(received).toBe(answer);
});

test.each(["/containers/a/wait", "/events"])(
  "the head of %s comes at once, and the engine learns that the client is gone",
  async (path) => {
    const asked = Promise.withResolvers<Socket>();
    const client = clientOf(
      await start((request, response) => {
        response.flushHeaders();
        asked.resolve(request.socket);
      }),
    );
    const { statusCode, body } = await client.request({ method: "GET", path });
    expect(statusCode).toBe(200);
    const gone = once(
      (await asked.promise).on("error", () => {}),
      "close",
    ).catch(() => null);
    body.on("error", () => {}).destroy();
    await gone;
  },
);

test.each([
  "nonsense\r\n",
  "POST /build HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n",
  "POST /build HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n",
  "POST /build HTTP/1.1\r\nContent-Length : 1\r\n",
  "POST /build HTTP/1.0\r\nTransfer-Encoding: chunked\r\n",
  "POST /swarm/update HTTP/1.1\r\nContent-Length: 1\r\n\r\n{",
])("%j is refused", async (request) => {
  expect(await text(connect(await start(null)).end(`${request}\r\n`))).toMatch(/^HTTP\/1.1 400/);
});

test.each([
  ["a long path", `GET /v1.${"1".repeat(9_000)}x HTTP/1.1`, "", "414"],
  ["many parameters", `GET /nodes?${"a&".repeat(200)} HTTP/1.1`, "", "414"],
  ["many headers", `GET /_ping HTTP/1.1${"\r\na:".repeat(2_000)}`, "", "431"],
  ["deep JSON", "POST /swarm/init HTTP/1.1", "[".repeat(200) + "]".repeat(200), "400"],
  ["wide JSON", "POST /swarm/init HTTP/1.1", `[${"0,".repeat(30_000)}0]`, "400"],
  ["wide filters", `GET /nodes?filters={"id":[${'"",'.repeat(30_000)}""]} HTTP/1.1`, "", "400"],
  ["JSON in a text", "POST /swarm/init HTTP/1.1", JSON.stringify('\\"[,'.repeat(50_000)), "503"],
  ["Expect in HTTP/1.0", "POST /swarm/init HTTP/1.0\r\nExpect: 100-continue", "{}", "503"],
])("the first status for a request with %s", async (_, head, body, status) => {
  const request = `${head}\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
  expect((await text(connect(await start(null)).end(request))).split(" ")[1]).toBe(status);
});

test("a body that is too large is refused before it is sent", async () => {
  const head = "POST /configs/create HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 9000000";
  expect(await text(connect(await start(null)).end(`${head}\r\n\r\n`))).toMatch(/^HTTP\/1.1 413/);
});

test("a client that gives up on a hanging engine leaves no connection behind", async () => {
  const asked = Promise.withResolvers<Socket>();
  const client = connect(await start(null, asked.resolve));
  client.write("POST /raw HTTP/1.1\r\n\r\n");
  const engine = await asked.promise;
  client.destroy();
  // An empty write fails only if the other side has closed both directions.
  const write = (): Promise<unknown> => new Promise((resolve) => engine.write("", resolve));
  await expect.poll(write, { timeout: 20_000 }).toBeInstanceOf(Error);
});

test("the lists that Traefik reads do not depend on the engine", async () => {
  const path = await start((_, response) => response.writeHead(500).end("{}"));
  for (const list of ["services", "tasks", "nodes", 'networks?filters={"scope":["swarm"]}'])
    expect([list, (await ask(path, `GET /${list}`)).status]).toEqual([list, 200]);
});

test("the engine lists its containers only once for a request", async () => {
  let asked = 0;
  const path = await start((_, response) => response.end(`[{"n":${++asked}}]`));
  expect((await ask(path, "GET /containers/json?size=1")).body).toEqual([{ n: 1 }]);
});

test.each([
  ["missing", "but none answers"],
  ["docker.sock", "cannot use as its engine"],
])("if the engine's socket is %s, only its own requests fail", async (name, message) => {
  const folder = newFolder();
  const path = await socketsOf(join(folder, name)).open(folder, UNLINKED);
  expect((await ask(path, "GET /v1.41/images/json")).body.message).toContain(message);
  expect((await ask(path, "GET /version")).body.ApiVersion).toBe("1.54");
  expect((await ask(path, "GET /info")).body.Swarm).toMatchObject({
    ControlAvailable: true,
    Nodes: 1,
  });
});

test("info hides the engine's Swarm, and the token is the only thing that an update changes", async () => {
  const path = await start((_, response) => response.end('{"NCPU":77,"Swarm":{"Nodes":9}}'));
  const { ID, Spec, Version, JoinTokens } = (await ask(path, "GET /swarm")).body;
  expect((await ask(path, "GET /info")).body).toMatchObject({
    NCPU: 77,
    Swarm: { Nodes: 1, Cluster: { ID } },
  });
  const rotate = `POST /swarm/update?rotateWorkerToken=true&version=${Version.Index}`;
  const locked = await ask(path, rotate, { encryptionconfig: { AutoLockManagers: true } });
  expect(locked.body.message).toContain("EncryptionConfig.AutoLockManagers");
  expect((await ask(path, rotate, { ...Spec, Raft: { ElectionTick: 0 } })).status).toBe(200);
  expect([JoinTokens.Worker, JoinTokens.Manager].map((each) => /-worker-/.test(each))).toEqual([
    true,
    false,
  ]);
  expect((await ask(path, "GET /swarm")).body.JoinTokens).not.toEqual(JoinTokens);
  expect((await ask(path, rotate, Spec)).body.message).toContain("out of sequence");
});

test.each([
  ["secret", "client"],
  ["", "cluster"],
])("with the password %j, the registry gets the login of the %s", async (password, username) => {
  const path = await start(({ headers }, response) =>
    response.end(atob(String(headers["x-registry-auth"]))),
  );
  const headers = { "x-registry-auth": btoa(JSON.stringify({ username: "client", password })) };
  const { body } = await ask(path, "GET /distribution/r.example/a/b:1/json", undefined, headers);
  expect(body).toMatchObject({ username });
});

test("a deploy waits only once for a registry that cannot be reached", async () => {
  let asked = 0;
  const path = await start((_, response) => {
    asked++;
    setTimeout(() => response.writeHead(500).end('{"message":"dial tcp: no route"}'), 350);
  });
  for (const name of ["a", "b"])
    expect((await ask(path, `GET /distribution/r.example/${name}/json`)).status).toBe(500);
  expect(asked).toBe(1);
});

test("an old engine is not asked to remove what a new client wants to keep", async () => {
  const path = await start((_, response) => response.end("[]"));
  expect((await ask(path, "DELETE /v1.54/images/a?platforms=x")).status).toBe(400);
});

test("the socket of another node does not count as an engine, whatever its path is", async () => {
  const path = await start((_, response) => response.end("[]"));
  await expect(askEngine({ kind: "socket", path }, 10_000)).rejects.toThrow("Docker API of orch");
});

test("the link replaces a dead one, stays with a living node, and ends with it", async () => {
  const [run, other] = [newFolder(), newFolder()];
  const longest = newFolder().padEnd(107 - "/orch.sock".length, "x");
  mkdirSync(longest);
  const link = join(run, "link");
  symlinkSync(join(longest, "docker.sock"), link);
  const [first, second] = [socketsOf(run), socketsOf(run)];
  expect(await first.open(longest, { link, group: null })).toBe(link);
  expect(await second.open(other, { link, group: null })).toBe(join(other, "docker.sock"));
  await second.close();
  expect(readlinkSync(link)).toBe(join(longest, "docker.sock"));
  expect(statSync(link).mode & 0o777).toBe(0o600);
  expect((await ask(link, "GET /version")).status).toBe(200);
  await first.close();
  expect([run, other, longest].flatMap((folder) => readdirSync(folder))).toEqual([]);
});

test("a group gets a socket outside the data folder", async () => {
  const link = join(newFolder(), "orch/docker.sock");
  await socketsOf(root).open(newFolder(), { link, group: String(process.getgid?.()) });
  expect(() => readlinkSync(link)).toThrow("EINVAL");
  expect(statSync(link).mode & 0o777).toBe(0o660);
});

test("a node says so if its group has no path to the socket", async () => {
  const lines: string[] = [];
  const settings = { link: null, group: String(process.getgid?.()) };
  await socketsOf(root, (line) => lines.push(line)).open(newFolder(), settings);
  expect(lines.join()).toContain("--docker-link");
});

test("a node never takes a socket of orch for its engine, even before the socket exists", () => {
  const [data, run] = [newFolder(), newFolder()];
  writeFileSync(join(data, "identity.key"), "");
  symlinkSync(join(data, "docker.sock"), join(run, "docker.sock"));
  for (const folder of [data, run, "/run/orch"])
    expect(engineAddresses({ DOCKER_HOST: `unix://${folder}/docker.sock` })).toEqual(
      engineAddresses({}),
    );
  expect(engineAddresses({ XDG_RUNTIME_DIR: run })).not.toContainEqual({
    kind: "socket",
    path: join(run, "docker.sock"),
  });
});
