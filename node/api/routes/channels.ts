import type { z } from "zod";
import {
  attachSchema,
  CHANNEL_ROUTES,
  connectSchema,
  copySchema,
  execSchema,
} from "../../../contract/channels.ts";
import { inputFault } from "../../../contract/input.ts";
import { decodeControl } from "../../../lib/channel.ts";
import { OrchError } from "../../../lib/errors.ts";
import type { ChannelRequest } from "../../../runtime/engine.ts";
import { type Call, type Handler, handlersOf, type HttpChannel } from "../call.ts";
import { readTask } from "./tasks.ts";
import { noteEntry } from "../task-entries.ts";

export const CHANNEL_HANDLERS = handlersOf(CHANNEL_ROUTES, {
  execInTask: opens(execSchema, (options) => ({ kind: "exec", ...options })),
  attachToTask: opens(attachSchema, () => ({ kind: "attach" })),
  copyFromTask: opens(copySchema, ({ path }) => ({ kind: "copy-from", path })),
  copyToTask: opens(copySchema, ({ path }) => ({ kind: "copy-to", path })),
  connectToTask: opens(connectSchema, ({ port }) => ({ kind: "connect", port })),
});

/** Opens a channel to a task when the first message, which must match `schema`, has arrived. */
function opens<S extends z.ZodType>(
  schema: S,
  request: (options: z.infer<S>) => ChannelRequest,
): Handler<Call<{ readonly id: string }>> {
  return async ({ cluster, params }, { backend }) => {
    const { task } = await readTask(cluster, params.id);
    if (cluster.token?.role === "deploy")
      await cluster.read({ kind: "task-access", task: task.id });
    return channelAfter(schema, async function* (options, ...rest) {
      const asked = request(options);
      if (backend.featureLevel >= 5) await noteEntry(cluster, task.id, asked);
      yield* backend.open(task, asked, ...rest);
    });
  };
}

/** `open` gets the first message, which must match `schema`, and then the other ones. */
export function channelAfter<S extends z.ZodType>(
  schema: S,
  open: (
    options: z.infer<S>,
    ...rest: Parameters<HttpChannel["open"]>
  ) => AsyncIterable<Uint8Array>,
): HttpChannel {
  return {
    kind: "channel",
    open: async function* (input, signal) {
      const messages = input[Symbol.asyncIterator]();
      const first = await messages.next();
      if (first.done === true) return;
      const options = schema.safeParse(decodeControl(first.value));
      if (!options.success) throw new OrchError(inputFault("first message", options.error));
      yield* open(options.data, { [Symbol.asyncIterator]: () => messages }, signal);
    },
  };
}
