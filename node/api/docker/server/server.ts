import { STATUS_CODES } from "node:http";
import type { Duplex } from "node:stream";
import { faultOf, messageOf, OrchError } from "../../../../lib/errors.ts";
import { membersPending } from "../../../network/peers/gate.ts";
import { type EngineAddress, LOOP_HEADER } from "../../../../runtime/docker/address.ts";
import type { LocalNode } from "../../../local-node.ts";
import type { Backend } from "../../backend.ts";
import { type Cluster, clusterOf } from "../../call.ts";
import { within } from "../../../../io/waits.ts";
import { parseClientJson } from "../client-json.ts";
import { runningContainers } from "../containers/running.ts";
import type { DockerCall, DockerRequest } from "../endpoint.ts";
import { dockerError, errorAnswer, notFound } from "../../../../compose/swarm/errors.ts";
import { engineGet, OwnEngine } from "./engine.ts";
import { Exchange } from "./exchange.ts";
import { BrokenConnection, HttpConnection } from "./http.ts";
import { refuseNewer } from "./old-engine.ts";
import { askPeer, peerRequestSchema } from "./peers.ts";
import { CLUSTER_MS, Questions } from "./questions.ts";
import { ImageLookup, type LookupParts } from "./registries.ts";
import { route } from "./route.ts";
import { offeredMinor } from "../versions.ts";

/** How long an endpoint waits for a GET of the engine. Other methods may take any time. */
const ENGINE_READ_MS = 15_000;
/** How long a client that still sends has time to read its last answer. */
const LINGER_MS = 500;

const LOOP =
  "this is the Docker API of orch, which a node cannot use as its engine. Start the node with DOCKER_HOST set to the engine's own socket.";
const PING_LINES = [
  "Cache-Control: no-cache, no-store, must-revalidate",
  "Pragma: no-cache",
  "Content-Type: text/plain; charset=utf-8",
];

export interface ServerParts extends LookupParts {
  readonly loop: Pick<LocalNode, "node" | "request">;
  readonly backend: Backend;
  /** Returns where the node's engine may listen. */
  readonly engineAddresses: () => readonly EngineAddress[];
  readonly log: (line: string) => void;
}

/** Answers the clients of the Docker API, and the questions of other nodes. */
export class DockerServer {
  readonly #parts: ServerParts;
  readonly #engine: OwnEngine;
  readonly #questions: Questions;
  readonly #images: ImageLookup;

  constructor(parts: ServerParts) {
    this.#parts = parts;
    this.#engine = new OwnEngine(parts.engineAddresses);
    this.#questions = new Questions(parts.loop, parts.network);
    this.#images = new ImageLookup(parts, this.#engine);
  }

  /** Answers the requests of one connection, and closes it. Never rejects. */
  async serve(socket: Duplex): Promise<void> {
    const client = new HttpConnection(socket);
    try {
      for (let isOpen = true; isOpen && (await client.hasMore());)
        isOpen = await this.#handle(new Exchange(client, await client.head()));
    } catch (error) {
      if (error instanceof OrchError) {
        const { status, message } = errorAnswer(error.fault);
        const first = `HTTP/1.1 ${status} ${STATUS_CODES[status]}`;
        socket.write(`${first}\r\nConnection: close\r\n\r\n${message}\n`);
      }
    }
    socket.end();
    setTimeout(() => socket.destroy(), LINGER_MS).unref();
    if (!(await client.hasMore()) && socket.writableLength === 0) socket.destroy();
  }

  /** Throws OrchError. */
  async answerPeer(request: unknown, signal: AbortSignal): Promise<readonly unknown[]> {
    const { data: asked } = peerRequestSchema.safeParse(request);
    if (asked === undefined) throw dockerError(500, "the nodes run different versions of orch");
    if (asked.kind === "question") return this.#questions.serve(asked);
    if (asked.kind === "containers")
      return runningContainers(await this.#engine.ask(engineGet("/containers/json"), signal));
    return [await this.#images.own(asked.image, asked.auth, signal)];
  }

  async #containersOn(id: string): Promise<readonly unknown[]> {
    const { loop, network, backend } = this.#parts;
    const asked = { kind: "containers" } as const;
    const signal = AbortSignal.timeout(ENGINE_READ_MS);
    if (id === backend.local().id) return this.answerPeer(asked, signal);
    const peer = loop.node.memberList.members.find((member) => member.id === id);
    if (peer === undefined) throw loop.node.lacksMembers ? membersPending() : notFound("node", id);
    return askPeer(network, peer.id, asked, signal).catch((error: unknown) => {
      throw dockerError(503, messageOf(error));
    });
  }

  /** Returns whether the connection can carry another request. */
  async #handle(exchange: Exchange): Promise<boolean> {
    try {
      await this.#answer(exchange);
    } catch (error) {
      if (exchange.signal.aborted || error instanceof BrokenConnection) return false;
      const reason = faultOf(error);
      if (reason.code === "bug") this.#parts.log(`Docker API: ${String(reason.details["stack"])}`);
      // The client notices that the answer has no proper end.
      if (exchange.hasAnswered) return false;
      const { status, message } = errorAnswer(reason);
      await exchange.json(status, { message });
    } finally {
      exchange.end();
    }
    return !exchange.isLast;
  }

  async #answer(exchange: Exchange): Promise<void> {
    if (LOOP_HEADER in exchange.headers) throw dockerError(508, LOOP);
    const version = await this.#engine.version();
    exchange.answerLines.push(
      `Api-Version: 1.${offeredMinor(version)}`,
      "Docker-Experimental: false",
      "Ostype: linux",
      "Server: orch",
    );
    const { method, target } = exchange.request;
    const { isWorker } = this.#parts.loop.node;
    const to = route(method, target, isWorker);
    const text = to.kind === "endpoint" ? await exchange.text() : "";
    const body = method === "POST" || method === "PUT" ? bodyOf(text) : null;
    refuseNewer(target, body, version);
    if (to.kind === "engine") return exchange.pass(this.#engine);
    if (to.kind === "redirect") return exchange.answer(301, [`Location: ${to.location}`]);
    if (to.kind === "ping") {
      const { builder } = this.#engine;
      const lines = builder === undefined ? [] : [`Builder-Version: ${builder}`];
      const swarm = `Swarm: active/${isWorker ? "worker" : "manager"}`;
      return exchange.answer(200, [swarm, ...PING_LINES, ...lines], "OK");
    }
    const reply = await to.endpoint.run(this.#callOf(exchange, to.request, body));
    switch (reply.kind) {
      case "json":
        return exchange.json(reply.status, reply.body);
      case "empty":
        return exchange.answer(reply.status, []);
      case "stream":
        return exchange.stream(reply);
      case "pass":
        return exchange.pass(this.#engine);
    }
  }

  #callOf(exchange: Exchange, request: DockerRequest, body: unknown): DockerCall {
    const { backend, loop } = this.#parts;
    const { headers, signal } = exchange;
    const [version = ""] = /^\/v[\d.]+/.exec(exchange.request.target) ?? [];
    const ask: DockerCall["ask"] = (question, input) =>
      this.#questions.ask(question, request, input, signal);
    return {
      request,
      body,
      headers,
      signal,
      backend,
      cluster: patientCluster(backend),
      ask,
      askOne: async (question, input) => {
        for (const answer of await ask(question, input)) return answer;
        throw new Error(`The question ${question.name} has no answer`);
      },
      engine: (path) => {
        const asked = path === undefined ? exchange.request : engineGet(version + path);
        const answer = this.#engine.ask(asked, signal);
        return asked.method === "GET" ? within(answer, ENGINE_READ_MS) : answer;
      },
      engineLines: (path) => this.#engine.lines(version + path, signal),
      node: {
        members: loop.node.memberList.members,
        engineVersion: () => this.#engine.version(),
        describeImage: (image, auth) => this.#images.describe(image, auth, signal),
        containersOn: (id) => this.#containersOn(id),
      },
    };
  }
}

/** Each read and each write has its own time limit, because a stream may last for days. */
function patientCluster(backend: Backend): Cluster {
  const fresh = (): Cluster => clusterOf(backend, CLUSTER_MS, false);
  return {
    ...fresh(),
    left: () => CLUSTER_MS,
    read: (query) => fresh().read(query),
    write: (command, key) => fresh().write(command, key),
  };
}

function bodyOf(text: string): unknown {
  try {
    return text.trim() === "" ? null : parseClientJson(text);
  } catch (error) {
    throw dockerError(400, `invalid JSON: ${messageOf(error)}`);
  }
}
