import { pause } from "../../../io/waits.ts";
import type { HttpResult } from "../call.ts";
import type { Bearer } from "./gate.ts";

/** How often the token of an open stream or channel is checked again. */
const CONFIRM_MS = 2_000;

/** Lets a stream or channel fail, with the reason, once its token is no longer confirmed. */
export function whileValid(answer: HttpResult, bearer: Bearer): HttpResult {
  if (answer.kind === "stream")
    return { ...answer, pieces: (signal) => guarded(answer.pieces, signal, bearer) };
  if (answer.kind === "whole") return answer;
  return {
    ...answer,
    open: (input, signal) => guarded((inner) => answer.open(input, inner), signal, bearer),
  };
}

async function* guarded<Item>(
  open: (signal: AbortSignal) => AsyncIterable<Item>,
  outer: AbortSignal,
  { confirm }: Bearer,
): AsyncGenerator<Item> {
  const over = new AbortController();
  const signal = AbortSignal.any([outer, over.signal]);
  let next = Promise.withResolvers<IteratorResult<Item>>();
  // This runs beside the items, so that a client cannot keep its command alive by not reading.
  const watch = async (): Promise<void> => {
    for (await pause(CONFIRM_MS, signal); !signal.aborted; await pause(CONFIRM_MS, signal))
      await confirm();
  };
  const items = open(signal)[Symbol.asyncIterator]();
  watch().catch((refusal: unknown) => {
    next.resolve({ done: true, value: undefined });
    over.abort(refusal);
  });
  try {
    for (;;) {
      // A source may ignore the signal. A race with one lasting promise would keep every item.
      next = Promise.withResolvers();
      items.next().then(next.resolve, next.reject);
      const item = await next.promise;
      over.signal.throwIfAborted();
      if (item.done === true) return;
      yield item.value;
      over.signal.throwIfAborted();
    }
  } finally {
    over.abort();
    items.return?.().catch(() => undefined);
  }
}
