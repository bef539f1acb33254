import type { z } from "zod";
import { decodeControl } from "../../../lib/channel.ts";
import { OrchError } from "../../../lib/errors.ts";
import type { ChannelRequest } from "../../../runtime/engine.ts";
import { attachSchema, connectSchema, copySchema, execSchema } from "../../../contract/channels.ts";
import { NO_BODY, type Route, route } from "../call.ts";
import { inputFault } from "../../../contract/input.ts";
import { READ_QUERY } from "./plain.ts";
import { readTask, taskParams } from "./task-input.ts";

/** The routes that open a channel to a task. */

interface Definition<S extends z.ZodType> {
  readonly id: string;
  readonly path: string;
  readonly summary: string;
  /** The shape of the first message. */
  readonly shape: string;
  readonly schema: S;
  readonly request: (options: z.infer<S>) => ChannelRequest;
}

function channelRoute<S extends z.ZodType>(definition: Definition<S>): Route {
  const { id, path, summary, shape, schema, request } = definition;
  return route({
    id,
    method: "GET",
    path: `/v1/tasks/{id}/${path}`,
    summary,
    params: taskParams,
    query: READ_QUERY,
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "channel", shape },
    faults: ["not-found", "no-manager"],
    run: async ({ cluster, params }, { backend }) => {
      const { task } = await readTask(cluster, params.id);
      return {
        kind: "channel",
        open: async function* (input, signal) {
          const messages = input[Symbol.asyncIterator]();
          const first = await messages.next();
          if (first.done === true) return;
          const options = schema.safeParse(decodeControl(first.value));
          if (!options.success) throw new OrchError(inputFault("first message", options.error));
          const rest = { [Symbol.asyncIterator]: () => messages };
          yield* backend.open(task, request(options.data), rest, signal);
        },
      };
    },
  });
}

export const CHANNEL_ROUTES: readonly Route[] = [
  channelRoute({
    id: "execInTask",
    path: "exec",
    summary: "Runs a command beside a task, on whichever node the task runs",
    shape: "Exec",
    schema: execSchema,
    request: (options) => ({ kind: "exec", ...options }),
  }),
  channelRoute({
    id: "attachToTask",
    path: "attach",
    summary: "Connects with the input and output of a task",
    shape: "Attach",
    schema: attachSchema,
    request: () => ({ kind: "attach" }),
  }),
  channelRoute({
    id: "copyFromTask",
    path: "copy-from",
    summary: "Returns a file or folder of a task as a tar stream",
    shape: "Copy",
    schema: copySchema,
    request: ({ path }) => ({ kind: "copy-from", path }),
  }),
  channelRoute({
    id: "copyToTask",
    path: "copy-to",
    summary: "Unpacks a tar stream in a folder of a task",
    shape: "Copy",
    schema: copySchema,
    request: ({ path }) => ({ kind: "copy-to", path }),
  }),
  channelRoute({
    id: "connectToTask",
    path: "connect",
    summary: "Connects with a TCP port of a task, also if the port is not published",
    shape: "Connect",
    schema: connectSchema,
    request: ({ port }) => ({ kind: "connect", port }),
  }),
];
