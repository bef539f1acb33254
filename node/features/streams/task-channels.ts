import { z } from "zod";
import { type ChannelInput, decodeInput, encodeOutput } from "../../../lib/channel.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { ChannelRequest } from "../../../runtime/engine.ts";
import type { Engines } from "../../../runtime/engines.ts";
import { nodeId, taskId } from "../../../state/ids.ts";
import type { TaskView } from "../../../contract/tasks.ts";
import { channelRequestSchema } from "../../../contract/channels.ts";
import type { Peers } from "../../network/peers/peers.ts";

/** The request of a node that opens a channel on another one. */
const peerRequestSchema: z.ZodType<{ task: string; node: string | null; request: ChannelRequest }> =
  z.object({
    task: z.string(),
    /**
     * The node to which the receiver must relay the channel; null if the receiver runs the task
     * itself.
     */
    node: z.string().nullable(),
    request: channelRequestSchema,
  });

type Messages = AsyncIterable<Uint8Array>;

/**
 * Opens a channel to a task on the node that runs it. Both ends send the messages of
 * lib/channel.ts. Throws OrchError `conflict` if the task is not running.
 */
export type OpenChannel = (
  task: TaskView,
  request: ChannelRequest,
  input: Messages,
  signal: AbortSignal,
) => Messages;

/** Only the task's own node reads the messages. All others pass them on unread. */
export function taskChannels(peers: Peers, engines: Pick<Engines, "open">): OpenChannel {
  async function* own(
    task: string,
    request: ChannelRequest,
    input: Messages,
    signal: AbortSignal,
  ): Messages {
    // If the client sends a wrong message, the channel ends with the reason.
    const wrong = new AbortController();
    const either = AbortSignal.any([signal, wrong.signal]);
    const read = decoded(input, (error) => wrong.abort(error));
    for await (const output of engines.open(taskId(task), request, read, either))
      yield encodeOutput(output);
    wrong.signal.throwIfAborted();
  }
  const remote = peers.channel(peerRequestSchema, ({ task, request }, input, { signal }) =>
    own(task, request, input, signal),
  );
  return async function* ({ id, state, message: why, node, nodeName }, request, input, signal) {
    // A client that attaches before the start misses no output.
    const isEarly = state === "preparing" && request.kind === "attach";
    if (node === null || (state !== "running" && !isEarly)) {
      const message = `Task ${id} is not running, but ${state}${why === "" ? "" : `: ${why}`}`;
      throw new OrchError(fault("conflict", message, "", { task: id }));
    }
    if (node === peers.self) {
      yield* own(id, request, input, signal);
      return;
    }
    const asked = { task: id, node: nodeId(node), request };
    let hasBegun = false;
    try {
      for await (const message of remote(asked, `Task ${id}`, input, signal)) {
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
  };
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
