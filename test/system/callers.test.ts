import { join } from "node:path";
import { generateKeyPair } from "@libp2p/crypto/keys";
import { Client } from "undici";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type { DoctorView } from "../../contract/doctor.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import { present } from "../../lib/assert.ts";
import { type Fault, faultOf } from "../../lib/errors.ts";
import { ROUTES } from "../../node/api/routes/all.ts";
import { DOCKER_ENDPOINTS } from "../../node/core/access/docker.ts";
import { WORKER_REFUSAL } from "../../node/core/access/forwarded.ts";
import { type Callers, PEER_REQUESTS } from "../../node/core/access/peer-requests.ts";
import { ROUTE_RULES } from "../../node/core/access/routes.ts";
import type { Network } from "../../node/core/ports/network.ts";
import type { Response } from "../../node/core/request.ts";
import { secretsOf } from "../../node/network/cluster-id.ts";
import { encodeMessage } from "../../node/network/wire.ts";
import { nodeId } from "../../state/ids.ts";
import { everyRequest, nameOf } from "../fixtures/forwarded-requests.ts";
import { HostileMember } from "../fixtures/hostile-member.ts";
import { LocalNetworks } from "../fixtures/local-network.ts";
import { patient, RealCluster, type RealNode, sleepers } from "../fixtures/real-cluster.ts";

/* Compares real nodes with the tables in node/core/access/, for each kind of caller. */

const requests = await everyRequest();
const networks = new LocalNetworks();
let cluster: RealCluster;
/** Real nodes. They have no engine. */
let manager: RealNode;
let realWorker: RealNode;
/** Members whose requests the test writes. */
let worker: HostileMember;
let full: HostileMember;
let holder: HostileMember;

/** It has no room, so that it gets no tasks. */
function member(name: string, mayVote = false): Promise<HostileMember> {
  const resources = { cpuMilli: 1, memoryMib: 1, diskMib: 1 };
  return HostileMember.join(cluster, networks, { name, mayVote, resources });
}

async function demote(name: string): Promise<void> {
  const { status, text } = await manager.request(`/v1/nodes/${name}/role`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ role: "worker" }),
    timeoutMs: patient.timeout,
  });
  if (status !== 200) throw new Error(text);
  await vi.waitFor(async () => {
    expect((await manager.get<NodeView>(`/v1/nodes/${name}`)).worker).toBe("confined");
  }, patient);
}

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 1, spare: 1 });
  [manager, realWorker] = [cluster.node(1), cluster.node(2)];
  const { token } = await manager.get<{ token: string }>("/v1/nodes/token");
  realWorker.spawn("join", manager.listen, "--token", token, "--no-vote");
  await realWorker.ready();
  [worker, full, holder] = await Promise.all([
    member("worker"),
    member("full"),
    member("holder", true),
  ]);
  await vi.waitFor(async () => {
    holder.openSession(manager);
    const { learners } = await manager.get<LocalView>("/debug/raft");
    if (!learners.includes(holder.identity.raftId)) throw new Error("There is no standby yet");
  }, patient);
  await demote("worker");
  await demote(realWorker.name);
  await vi.waitFor(async () => {
    const { status } = await realWorker.request("/v1/jobs");
    if (status !== 403) throw new Error("The worker does not know its role yet");
  }, patient);
});

afterAll(async () => {
  await networks.close();
  await cluster.stop();
});

function report(what: string, outcomes: readonly boolean[]): void {
  const allowed = outcomes.filter(Boolean).length;
  process.stdout.write(`${what}: ${allowed} allowed, ${outcomes.length - allowed} refused\n`);
}

type Form = "request" | "question" | "channel";
type Envelope = Readonly<Record<string, string | number>>;

async function* noInput(): AsyncGenerator<Uint8Array> {}

/**
 * Returns the first piece of the answer, or the fault. The request has only a kind. The caller is
 * checked before the other fields, so most handlers do not run.
 */
async function send(
  network: Network,
  to: RealNode,
  [form, kind]: readonly [Form, string],
  envelope: Envelope,
): Promise<Fault | string> {
  const head = form === "question" ? { kind: "inspect", question: { kind } } : { kind };
  const request = Buffer.from(JSON.stringify({ ...head, node: null, ...envelope }));
  const signal = AbortSignal.timeout(patient.timeout);
  const pieces =
    form === "channel"
      ? network.channel(nodeId(to.id), request, noInput(), signal)
      : network.bulk(nodeId(to.id), request, signal);
  try {
    for await (const piece of pieces) return Buffer.from(piece).toString();
    return "";
  } catch (error) {
    return faultOf(error);
  }
}

function isRefusal(answer: Fault | string, kind: string): boolean {
  return typeof answer === "object" && answer.details["request"] === kind;
}

/** Finds the form of a kind, as that in which a node refuses it to a non-member behind a relay. */
async function formOf(kind: string): Promise<Form> {
  for (const form of ["request", "question", "channel"] as const) {
    const answer = await send(full.network, manager, [form, kind], { origin: "stranger" });
    if (isRefusal(answer, kind)) return form;
  }
  throw new Error(`No handler refuses ${kind} to a non-member`);
}

test("each request between nodes is served to the callers of its rule, and to no others", async () => {
  const [workerId, holderId] = [worker.identity.node, holder.identity.node];
  const asWorker: readonly Callers[] = ["members"];
  const asFull: readonly Callers[] = [...asWorker, "full-members"];
  const asHolder: readonly Callers[] = [...asFull, "log-holders"];
  const callers: readonly (readonly [string, HostileMember, Envelope, readonly Callers[]])[] = [
    ["a non-member behind a relay", full, { origin: "stranger" }, []],
    ["a worker", worker, {}, asWorker],
    ["a worker with a forged origin", worker, { origin: holderId }, asWorker],
    ["a worker that asks a relay", worker, { origin: holderId, node: realWorker.id }, asWorker],
    ["a worker behind a relay", holder, { origin: workerId }, asWorker],
    ["a full member", full, {}, asFull],
    ["a log holder", holder, {}, asHolder],
  ];
  const outcomes: boolean[] = [];
  for (const [kind, [rule]] of Object.entries(PEER_REQUESTS)) {
    const form = await formOf(kind);
    for (const [who, { network }, envelope, rules] of callers) {
      const answer = await send(network, manager, [form, kind], envelope);
      const isAllowed = !isRefusal(answer, kind);
      expect(isAllowed, `${kind} from ${who}: ${JSON.stringify(answer)}`).toBe(
        rules.includes(rule),
      );
      outcomes.push(isAllowed);
    }
  }
  report(`${Object.keys(PEER_REQUESTS).length} kinds of peer requests`, outcomes);
});

test("a worker answers a full member behind a relay, but no worker, and it does not relay", async () => {
  const question = ["question", "volume-list"] as const;
  const toWorker = { node: realWorker.id };
  await vi.waitFor(async () => {
    expect(await send(full.network, manager, question, toWorker)).toBe("null\n");
  }, patient);
  expect(await send(worker.network, realWorker, question, {})).toMatchObject({ code: "forbidden" });
  expect(await send(full.network, realWorker, question, { node: manager.id })).toMatchObject({
    message: expect.stringContaining("passes no request on"),
  });
});

test("a worker gets only its own events", async () => {
  const firstOf = async ({ network }: HostileMember): Promise<unknown> => {
    const answer = await send(network, manager, ["request", "events"], { since: 0 });
    return typeof answer === "string" ? JSON.parse(answer.split("\n")[0] ?? "").node : answer;
  };
  expect(await firstOf(worker)).toBe(worker.identity.node);
  expect([null, manager.id]).toContain(await firstOf(full));
});

test("a non-member gets no stream, even with the cluster's secrets", async () => {
  const key = await generateKeyPair("Ed25519");
  const { network } = await networks.openAs({ key, listen: [], discover: null });
  const [host, port] = manager.listen.split(":");
  const late = await member("late");
  network.admit(new Set([nodeId(manager.id)]), secretsOf(late.identity));
  network.connect([{ id: nodeId(manager.id), addresses: [`/ip4/${host}/tcp/${port}`] }]);
  for (const form of ["question", "channel"] as const) {
    const answer = await send(network, manager, [form, "volume-list"], {});
    expect(answer).toMatchObject({ code: "unreachable" });
  }
});

async function docker(node: RealNode, endpoint: string): Promise<string> {
  // The API finds a node by any prefix of its id, and would remove it. No id has a hyphen.
  const [method = "", path = ""] = endpoint.replace(/\{id\.*\}/, "no-such-id").split(" ");
  const client = new Client("http://localhost", {
    connect: { socketPath: join(node.dataDir, "docker.sock") },
  });
  try {
    const { statusCode, body } = await client.request({ method, path: `${path}?until=1` });
    return `${statusCode} ${await body.text()}`;
  } finally {
    await client.destroy();
  }
}

test("the Docker socket of a worker keeps to its machine, and that of a full member does not", async () => {
  const ofEngine = await docker(realWorker, "GET /images/json");
  const outcomes: boolean[] = [];
  for (const [endpoint, rule] of Object.entries(DOCKER_ENDPOINTS)) {
    const [onWorker, onFull] = await Promise.all([
      docker(realWorker, endpoint),
      docker(manager, endpoint),
    ]);
    const refusal = /^503 .*This node is not a swarm manager\./;
    const seen = refusal.test(onWorker) ? "refused" : onWorker === ofEngine ? "engine" : "answered";
    expect(seen, `${endpoint}: ${onWorker}`).toBe(rule);
    expect(onFull, `${endpoint} on a full member`).not.toMatch(refusal);
    outcomes.push(seen !== "refused", true);
  }
  expect(await docker(realWorker, "GET /info")).toContain('"ControlAvailable":false');
  expect(await docker(manager, "GET /info")).toContain('"ControlAvailable":true');
  report(`${Object.keys(DOCKER_ENDPOINTS).length} Docker endpoints`, outcomes);
});

test("a worker's own API serves only what is about its machine", async () => {
  const refused = ROUTES.filter(({ id }) => ROUTE_RULES[id]?.worker !== true);
  for (const { method, path } of refused) {
    const { text } = await realWorker.request(path.replaceAll(/\{\w+\}/g, "x"), { method });
    expect(JSON.parse(text), `${method} ${path}`).toEqual(WORKER_REFUSAL);
  }
  const own = `/v1/nodes/${realWorker.id}`;
  const served = ["/healthz", "/readyz", "/metrics", "/v1/machine", own, `${own}/drain`];
  for (const path of served)
    expect((await realWorker.request(path)).status, `GET ${path}`).toBe(200);
  expect((await realWorker.request(`/v1/nodes/${manager.id}`)).status).toBe(403);
  const { text } = await realWorker.request("/v1/doctor", { timeoutMs: patient.timeout });
  expect(JSON.parse(text)).toMatchObject({ scope: "machine" } satisfies Partial<DoctorView>);
  report("Routes on a worker", [...served.map(() => true), ...refused.map(() => false)]);
});

test("a full member inspects a worker, and reads the output of its tasks", async () => {
  await cluster.put(manager, "shop", `x-orch: {workers: true}\n${sleepers(2)}`);
  const tasks = await cluster.settled("shop", 2);
  const task = present(
    tasks.find(({ node }) => node === realWorker.id),
    "the worker has a task",
  );
  await vi.waitFor(async () => {
    expect((await manager.request(`/v1/tasks/${task.id}/logs`)).text).toContain("on n2");
  }, patient);
  expect(await manager.get(`/v1/nodes/${realWorker.id}/upgrade`)).toMatchObject({ phase: "idle" });
  await cluster.runAnew("shop", 0);
});

test("a worker leaves without a token", async () => {
  const { code, stderr } = await realWorker.orch("node", "leave");
  expect([code, stderr]).toEqual([0, expect.stringContaining("has left the cluster")]);
  expect(await realWorker.ended()).toBe(0);
});

function isWorkerRefusal(response: Response): boolean {
  return response.kind === "refused" && response.fault.message === WORKER_REFUSAL.message;
}

test("the manager drops all that a removed node forwards", async () => {
  const removed = await member("removed");
  const dropped = async (): Promise<number> =>
    present((await manager.metrics())["orch_messages_forbidden_total"], "it is counted");
  const before = await dropped();
  const removal = { method: "DELETE", timeoutMs: patient.timeout } as const;
  expect((await manager.request("/v1/nodes/removed?force=true", removal)).status).toBe(200);
  // Its connection is accepted for a few more seconds.
  for (const request of requests) {
    const frame = encodeMessage({ kind: "forward", id: 1, request, since: 0 });
    removed.network.send(nodeId(manager.id), frame);
  }
  await vi.waitFor(async () => {
    expect(await dropped()).toBeGreaterThanOrEqual(before + requests.length);
  }, patient);
  report(
    "Forwarded by a non-member",
    requests.map(() => false),
  );
});

// This test comes last, because the commands of the full members take effect.
test("the manager takes no query or command about others from a worker, and all from full members", async () => {
  const outcomes: boolean[] = [];
  for (const sender of [worker, full, holder]) {
    for (const request of requests) {
      const isAllowed = !isWorkerRefusal(await sender.forward(manager, request));
      expect(isAllowed, `The request ${nameOf(request)}`).toBe(
        sender !== worker || nameOf(request) === "read job-created",
      );
      outcomes.push(isAllowed);
    }
  }
  for (const kind of ["node", "drain"] as const) {
    const read = { kind: "read", query: { kind, node: "worker" }, stale: false } as const;
    expect(await worker.forward(manager, read)).toMatchObject({ kind: "ok" });
    expect(isWorkerRefusal(await worker.forward(manager, { ...read, token: "x" }))).toBe(true);
    outcomes.push(true, false);
  }
  report(`${requests.length} kinds of forwarded requests`, outcomes);
});
