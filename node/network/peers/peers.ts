import { addAbortListener, setMaxListeners } from "node:events";
import { z } from "zod";
import { mapParallel } from "../../../io/parallel.ts";
import { assert } from "../../../lib/assert.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { parseJson } from "../../../lib/json.ts";
import { LineDecoder, MAX_LINE_CHARACTERS } from "../../../lib/bytes/line-buffer.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { PEER_REQUESTS, TASK_CHANNEL } from "../../core/access/peer-requests.ts";
import type { Network } from "../../core/ports/network.ts";
import type { LocalNode } from "../../local-node.ts";
import { Gate } from "./gate.ts";
import { joinedTexts } from "./joined-texts.ts";
import { PeerPaths } from "./paths.ts";
import {
  type Asker,
  type BytesRequest,
  type Call,
  kindsOf,
  type OpenPeerChannel,
  type Question,
  type Read,
  type StreamRequest,
} from "./request.ts";

/** All questions may pass through one relay, which limits the streams of a peer. */
const PARALLEL_NODES = 24;
/** The longest value that a worker may send. It has room for the longest line of output. */
const MAX_WORKER_CHARACTERS = 2 * MAX_LINE_CHARACTERS;

type Bytes = AsyncIterable<Uint8Array>;
type Items<T> = AsyncIterable<T> | Iterable<T>;
type Handler = (request: unknown, call: Call) => Items<Uint8Array>;

/** `node` is the node to which the receiver must pass the request on; null if it answers itself. */
const onwardSchema = z.object({ node: z.string().nullable() });
const questionHeadSchema = z.object({
  kind: z.literal("inspect"),
  question: z.object({ kind: z.string() }),
});
/** A relay names the node that asks as `origin`. */
const originSchema = z.object({ origin: z.string().optional() });
const headSchema = originSchema.extend({ kind: z.string() });
const channelHeadSchema = originSchema.extend({ kind: z.string().default(TASK_CHANNEL) });

/** Serves the requests of other nodes, and sends those of this node. */
export class Peers {
  readonly self: NodeId;
  readonly #local: Pick<LocalNode, "node">;
  readonly #gate: Gate;
  readonly #network: Pick<Network, "bulk" | "channel">;
  readonly #paths: PeerPaths;
  readonly #handlers = new Map<string, Handler>();
  readonly #channels = new Map<string, (request: unknown, input: Bytes, call: Call) => Bytes>();
  #isComplete = false;

  constructor(
    local: Pick<LocalNode, "node" | "request">,
    network: Pick<Network, "self" | "isConnected" | "bulk" | "channel">,
  ) {
    this.self = network.self;
    this.#local = local;
    this.#gate = new Gate(local);
    this.#network = network;
    this.#paths = new PeerPaths(local, network);
  }

  /**
   * Registers the handler of a request, and returns the function that sends the request. See
   * `Network.bulk` for `isLarge`.
   */
  bytes<Asked>(
    { schema }: BytesRequest<Asked>,
    handle: (asked: Asked, call: Call) => Items<Uint8Array>,
    isLarge?: (asked: Asked) => boolean,
  ): Read<Asked, Uint8Array> {
    this.#register(kindsOf(schema), (request, call) => handle(parse(schema, request), call));
    return (node, asked, signal) =>
      this.#network.bulk(node, encode(asked), signal, isLarge?.(asked));
  }

  /** Registers the handler of a request, and returns the function that sends the request. */
  stream<Asked extends object, Answer>(
    { schema, answer, relayed }: StreamRequest<Asked, Answer>,
    handle: (asked: Asked, call: Call) => Items<Answer> | Promise<Iterable<Answer>>,
  ): Read<Asked, Answer> {
    this.#register(kindsOf(schema), (request, call) => {
      const asked = parse(schema, request);
      const onward = relayed === null ? null : parse(onwardSchema, request).node;
      if (onward === null) return jsonLines(handle(asked, call));
      const passed = { ...asked, node: null, origin: call.from };
      return this.#send(this.#paths.relayTo(onward), passed, call.signal);
    });
    return (node, asked, signal) => {
      if (relayed === null) return this.#values(node, this.#send(node, asked, signal), answer);
      const open = (peer: NodeId, onward: NodeId | null): AsyncIterable<Answer> =>
        this.#values(node, this.#send(peer, { ...asked, node: onward }, signal), answer);
      return this.#paths.read(node, relayed(asked), open, signal);
    };
  }

  /** Registers the handler of a question, and returns the functions that ask it. */
  question<Asked, Answer>(
    { schema, answer }: Question<Asked, Answer>,
    handle: (asked: Asked, call: Call) => Promise<Answer>,
  ): Asker<Asked, Answer> {
    const send = (peer: NodeId, question: Asked, node: string | null, signal: AbortSignal): Bytes =>
      this.#send(peer, { kind: "inspect", question, node }, signal);
    const envelope = onwardSchema.extend({ question: schema });
    const answering: Handler = (request, call) => {
      const { question, node } = parse(envelope, request);
      if (node === null) return jsonLines(handle(question, call).then((value) => [value]));
      const passed = { kind: "inspect", question, node: null, origin: call.from };
      return this.#send(this.#paths.relayTo(node), passed, call.signal);
    };
    this.#register(kindsOf(schema), answering, questionKey);
    const one: Asker<Asked, Answer>["one"] = async ({ id, name }, asked, signal) => {
      const hint = "`orch node ls` shows whether it is up.";
      const message = `Node ${name} did not answer in time`;
      const late = (): Error => new OrchError(fault("unreachable", message, hint, { node: id }));
      if (signal.aborted) throw late();
      const open = (peer: NodeId, onward: NodeId | null): AsyncIterable<Answer> =>
        this.#values(nodeId(id), send(peer, asked, onward, signal), answer);
      const ask = async (): Promise<Answer> => {
        if (id === this.self) return answer.parse(await handle(asked, { from: this.self, signal }));
        // Only a stream that was read to its end can carry the next question.
        const values: Answer[] = [];
        for await (const value of this.#paths.read(nodeId(id), "The answer", open, signal))
          if (values.push(value) > 1) break;
        for (const value of values) return value;
        throw late();
      };
      const { promise, resolve, reject } = Promise.withResolvers<Answer>();
      using _ = addAbortListener(signal, () => reject(late()));
      ask().then(resolve, reject);
      return await promise;
    };
    return { one, all: askingAll(one) };
  }

  /**
   * Registers the handler of a kind of channel, and returns the function that opens one. A log
   * holder may pass a channel on.
   */
  channel<Asked extends z.infer<typeof onwardSchema>>(
    schema: z.ZodType<Asked>,
    handle: (asked: Asked, input: Bytes, call: Call) => Bytes,
    isLarge?: (asked: Asked) => boolean,
  ): OpenPeerChannel<Asked> {
    const [kind = TASK_CHANNEL] = kindsOf(schema);
    assert(Object.hasOwn(PEER_REQUESTS, kind), `the table of callers has a rule for ${kind}`);
    assert(!this.#channels.has(kind), "a kind of channel has one handler");
    this.#channels.set(kind, (request, input, call) => {
      const asked = parse(schema, request, "channel");
      if (asked.node === null) return handle(asked, input, call);
      const to = this.#paths.relayTo(asked.node);
      const onward = { ...asked, node: null, origin: call.from };
      return this.#network.channel(to, encode(onward), input, call.signal, isLarge?.(asked));
    });
    return (asked, what, input, signal) => {
      const open = (peer: NodeId, node: NodeId | null): Bytes =>
        this.#network.channel(peer, encode({ ...asked, node }), input, signal, isLarge?.(asked));
      return this.#paths.read(asked.node, what, open, signal);
    };
  }

  /** Call this when all handlers are registered. Until then, an unknown request may be retried. */
  complete(): void {
    this.#isComplete = true;
  }

  /** Answers the request of another node. See `NetworkHandlers.onBulk`. */
  async *serve(from: NodeId, payload: Uint8Array, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const request = decode(payload, "request");
    const question = questionHeadSchema.safeParse(request).data?.question;
    const { kind, origin } = parse(headSchema, request);
    const handler = this.#handlers.get(question ? questionKey(question.kind) : kind);
    if (handler === undefined) throw this.#missing("request");
    const arrival = { kind: question?.kind ?? kind, peer: from, origin, signal };
    yield* this.#gate.serve(arrival, (call) => handler(request, call));
  }

  /** Answers another node that opens a channel. See `NetworkHandlers.onChannel`. */
  async *serveChannel(from: NodeId, payload: Uint8Array, input: Bytes, signal: AbortSignal): Bytes {
    const request = decode(payload, "channel");
    const { kind, origin } = parse(channelHeadSchema, request, "channel");
    const handler = this.#channels.get(kind);
    if (handler === undefined) throw this.#missing("channel");
    yield* this.#gate.serve({ kind, peer: from, origin, signal }, (call, checked) =>
      handler(request, checked(input), call),
    );
  }

  #missing(what: "request" | "channel"): OrchError {
    return this.#isComplete ? notKnown(what) : stillStarting(this.self);
  }

  #register(kinds: readonly string[], handler: Handler, keyOf = (kind: string) => kind): void {
    assert(kinds.length > 0, "a request has a kind");
    for (const kind of kinds) {
      assert(Object.hasOwn(PEER_REQUESTS, kind), `the table of callers has a rule for ${kind}`);
      assert(!this.#handlers.has(keyOf(kind)), "a kind of request has one handler");
      this.#handlers.set(keyOf(kind), handler);
    }
  }

  async *#values<T>(from: NodeId, chunks: Bytes, schema: z.ZodType<T>): AsyncIterable<T> {
    // The network cuts long chunks into pieces, so one line may come in several of them.
    const lines = new LineDecoder();
    for await (const chunk of chunks) {
      for (const line of lines.add(chunk)) yield schema.parse(parseJson(line));
      if (lines.length > MAX_WORKER_CHARACTERS && !this.#local.node.memberList.isIn("full", from))
        throw new OrchError(fault("too-large", `The answer of node ${from} is too long`, ""));
    }
  }

  #send(peer: NodeId, request: unknown, signal: AbortSignal): Bytes {
    return this.#network.bulk(peer, encode(request), signal);
  }
}

function askingAll<Asked, Answer>(one: Asker<Asked, Answer>["one"]): Asker<Asked, Answer>["all"] {
  return async (nodes, asked, limitMs) => {
    const signal = AbortSignal.timeout(limitMs);
    setMaxListeners(0, signal);
    const answers = new Map<string, Answer>();
    await mapParallel(nodes, PARALLEL_NODES, async (node) => {
      const answer = await one(node, asked, signal).catch(() => undefined);
      if (answer !== undefined) answers.set(node.id, answer);
    });
    return answers;
  };
}

function questionKey(kind: string): string {
  return `inspect ${kind}`;
}

function encode(request: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(request));
}

function decode(payload: Uint8Array, what: "request" | "channel"): unknown {
  try {
    return parseJson(new TextDecoder().decode(payload));
  } catch (error) {
    throw notKnown(what, error);
  }
}

function parse<T>(schema: z.ZodType<T>, request: unknown, what = "request"): T {
  const result = schema.safeParse(request);
  if (result.success) return result.data;
  throw notKnown(what, result.error);
}

async function* jsonLines(items: Items<unknown> | Promise<Iterable<unknown>>): Bytes {
  for await (const lines of joinedTexts(await items, (item) => `${JSON.stringify(item)}\n`))
    yield Buffer.from(lines);
}

function notKnown(what: string, cause?: unknown): OrchError {
  const message = `The other node does not know this kind of ${what}`;
  const hint = "Install the same version of orch on both nodes.";
  return new OrchError(fault("invalid", message, hint), cause);
}

function stillStarting(node: NodeId): OrchError {
  return new OrchError(fault("unreachable", "The node is still starting", "Try again.", { node }));
}
