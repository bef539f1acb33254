import type { ServerResponse } from "node:http";
import type { HttpResult } from "../call.ts";
import type { Bearer } from "./gate.ts";

/** How often the token of an open request is checked again. */
const CONFIRM_MS = 2_000;
/** How long a client has to read why its token is refused. */
const LAST_WORDS_MS = 3_000;

/**
 * Confirms a token until its request is over, which may take days for a body or a stream. The
 * signal aborts with the refusal. Then the connection ends, even if the client reads nothing.
 */
export function watchToken({ confirm }: Bearer, response: ServerResponse): AbortSignal {
  const { socket } = response.req;
  const refused = new AbortController();
  let timer: NodeJS.Timeout | undefined;
  const after = (delayMs: number, work: () => void): void => {
    if (!response.closed) timer = setTimeout(work, delayMs).unref();
  };
  const refuse = (refusal: unknown): void => {
    refused.abort(refusal);
    after(LAST_WORDS_MS, () => socket.destroy());
  };
  const check = (): void => {
    // A response that waits behind another one is not closed with its socket.
    if (socket.destroyed) refused.abort();
    else confirm().then(() => after(CONFIRM_MS, check), refuse);
  };
  response.once("close", () => clearTimeout(timer));
  after(CONFIRM_MS, check);
  return refused.signal;
}

/** Lets a stream or channel fail with the reason of `refused`, once that aborts. */
export function whileValid(answer: HttpResult, refused: AbortSignal): HttpResult {
  if (answer.kind === "stream")
    return { ...answer, pieces: (signal) => guarded(answer.pieces, signal, refused) };
  if (answer.kind === "whole") return answer;
  return {
    ...answer,
    open: (input, signal) => guarded((inner) => answer.open(input, inner), signal, refused),
  };
}

async function* guarded<Item>(
  open: (signal: AbortSignal) => AsyncIterable<Item>,
  outer: AbortSignal,
  refused: AbortSignal,
): AsyncGenerator<Item> {
  refused.throwIfAborted();
  let next = Promise.withResolvers<IteratorResult<Item>>();
  // A source may ignore its signal. A race with one lasting promise would keep every item.
  refused.addEventListener("abort", () => next.resolve({ done: true, value: undefined }));
  const items = open(AbortSignal.any([outer, refused]))[Symbol.asyncIterator]();
  try {
    for (;;) {
      next = Promise.withResolvers();
      items.next().then(next.resolve, next.reject);
      const item = await next.promise;
      refused.throwIfAborted();
      if (item.done === true) return;
      yield item.value;
      refused.throwIfAborted();
    }
  } finally {
    items.return?.().catch(() => undefined);
  }
}
