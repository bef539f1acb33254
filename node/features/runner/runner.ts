import type { NodeId } from "../../../state/ids.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import type { Peers } from "../../network/peers/peers.ts";
import { RUNNER, type RunnerRequest } from "./request.ts";
import type { RunnerParts } from "./work.ts";

type Messages = AsyncIterable<Uint8Array>;

/**
 * Has a node build, or deploy a commit. Both ends send the messages of lib/channel.ts: the contexts
 * are stdin, the log is stderr, and the results are lines of JSON on stdout.
 */
export type OpenRunner = (
  node: { readonly id: NodeId; readonly name: string },
  request: RunnerRequest,
  input: Messages,
  signal: AbortSignal,
) => Messages;

/** The code of the work is loaded on demand. */
export function runners(peers: Peers, parts: RunnerParts): OpenRunner {
  async function* work(request: RunnerRequest, input: Messages, signal: AbortSignal): Messages {
    yield* (await import("./work.ts")).carryOut(parts, request, input, signal);
  }
  const remote = peers.channel<DataOf<typeof RUNNER.schema>>(
    RUNNER.schema,
    (request, input, { signal }) => work(request, input, signal),
    ({ order }) => order.kind === "build",
  );
  return ({ id, name }, request, input, signal) =>
    id === peers.self
      ? work(request, input, signal)
      : remote({ ...request, kind: "runner", node: id }, `The builder ${name}`, input, signal);
}
