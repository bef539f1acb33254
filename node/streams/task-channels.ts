import { z } from "zod";
import { type ChannelInput, decodeInput, encodeOutput } from "../../lib/channel.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { parseJson } from "../../lib/json.ts";
import type { ChannelRequest } from "../../runtime/engine.ts";
import type { Engines } from "../../runtime/engines.ts";
import { type NodeId, nodeId, taskId } from "../../state/ids.ts";
import type { Network } from "../core/ports/network.ts";
import { channelRequestSchema } from "../../contract/channels.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { PeerPaths } from "../peers/paths.ts";

/** The request of a node that opens a channel on another one. */
const peerRequestSchema = z.object({
  task: z.string(),
  /**
   * The node to which the receiver must relay the channel; null if the receiver runs the task
   * itself.
   */
  node: z.string().nullable(),
  request: channelRequestSchema,
});
type PeerRequest = z.infer<typeof peerRequestSchema>;

type Messages = AsyncIterable<Uint8Array>;

const text = new TextEncoder();
const utf8 = new TextDecoder();

/**
 * Opens channels to tasks on any node. Only the task's own node reads the messages. All others pass
 * them on unread.
 */
export class TaskChannels {
  readonly #paths: PeerPaths;
  readonly #network: Pick<Network, "self" | "channel">;
  readonly #engines: Pick<Engines, "open">;

  constructor(
    paths: PeerPaths,
    network: Pick<Network, "self" | "channel">,
    engines: Pick<Engines, "open">,
  ) {
    this.#paths = paths;
    this.#network = network;
    this.#engines = engines;
  }

  /**
   * Opens a channel to a task. The messages are those of lib/channel.ts. Throws OrchError
   * `conflict` if the task is not running.
   */
  async *open(
    { id, state, message: why, node, nodeName }: TaskView,
    request: ChannelRequest,
    input: Messages,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    if (node === null || state !== "running") {
      const message = `Task ${id} is not running, but ${state}${why === "" ? "" : `: ${why}`}`;
      throw new OrchError(fault("conflict", message, "", { task: id }));
    }
    if (node === this.#network.self) {
      yield* this.#own(id, request, input, signal);
      return;
    }
    const open = (peer: NodeId, onward: NodeId | null): Messages => {
      const asked = text.encode(JSON.stringify({ task: id, node: onward, request }));
      return this.#network.channel(peer, asked, input, signal);
    };
    let hasBegun = false;
    try {
      for await (const message of this.#paths.read(nodeId(node), `Task ${id}`, open, signal)) {
        hasBegun = true;
        yield message;
      }
    } catch (error) {
      if (!hasBegun || !(error instanceof OrchError) || error.fault.code !== "unreachable")
        throw error;
      const message = `The connection to task ${id} on node ${nodeName ?? node} broke`;
      const hint = "`orch node ls` shows whether the node is up.";
      throw new OrchError(fault("unreachable", message, hint, { task: id, node }), error);
    }
  }

  /** Answers another node's request for a channel. That node must be a member. */
  async *serve(
    from: NodeId,
    payload: Uint8Array,
    input: Messages,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    this.#paths.requireMember(from);
    const asked = parseRequest(payload);
    const { task, node, request } = asked;
    const messages =
      node === null
        ? this.#own(task, request, input, signal)
        : this.#passOn(this.#paths.relayTo(node), asked, input, signal);
    for await (const message of messages) {
      // Check this again for each message, because the node may have been removed in the meantime.
      this.#paths.requireMember(from);
      yield message;
    }
  }

  #passOn(to: NodeId, asked: PeerRequest, input: Messages, signal: AbortSignal): Messages {
    const payload = text.encode(JSON.stringify({ ...asked, node: null }));
    return this.#network.channel(to, payload, input, signal);
  }

  async *#own(
    task: string,
    request: ChannelRequest,
    input: Messages,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    // If the client sends a wrong message, the channel ends with the reason.
    const wrong = new AbortController();
    const either = AbortSignal.any([signal, wrong.signal]);
    const read = decoded(input, (error) => wrong.abort(error));
    for await (const output of this.#engines.open(taskId(task), request, read, either))
      yield encodeOutput(output);
    wrong.signal.throwIfAborted();
  }
}

async function* decoded(
  messages: Messages,
  onWrong: (error: OrchError) => void,
): AsyncGenerator<ChannelInput, void, undefined> {
  for await (const message of messages) {
    try {
      yield decodeInput(message);
    } catch (error) {
      if (error instanceof OrchError) onWrong(error);
      throw error;
    }
  }
}

function parseRequest(payload: Uint8Array): PeerRequest {
  try {
    return peerRequestSchema.parse(parseJson(utf8.decode(payload)));
  } catch (error) {
    const hint = "Install the same version of orch on both nodes.";
    const message = "The other node does not know this kind of channel";
    throw new OrchError(fault("invalid", message, hint), error);
  }
}
