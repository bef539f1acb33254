import { setTimeout as delay } from "node:timers/promises";

/** Returns the value of the promise, or null if it takes longer than `limitMs`. */
export async function within<T>(promise: Promise<T>, limitMs: number): Promise<T | null> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<null>((resolve) => {
    timer = setTimeout(() => resolve(null), limitMs);
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    clearTimeout(timer);
  }
}

/** Waits for `delayMs`, or until `signal` aborts. Without `ref`, the process may end meanwhile. */
export async function pause(
  delayMs: number,
  signal: AbortSignal,
  { ref }: { readonly ref: boolean } = { ref: true },
): Promise<void> {
  await delay(delayMs, undefined, { signal, ref }).catch(() => undefined);
}

/** Asks `isDone` at once, and then every `everyMs`. Returns false if `limitMs` has passed first. */
export async function pollUntil(
  isDone: () => boolean | Promise<boolean>,
  limitMs: number,
  everyMs: number,
): Promise<boolean> {
  const deadlineMs = performance.now() + limitMs;
  while (!(await isDone())) {
    if (performance.now() >= deadlineMs) return false;
    await delay(everyMs);
  }
  return true;
}

/** Yields `look()` every `everyMs` while `work` runs, and once more after it has succeeded. */
export async function* whileWaiting<T>(
  work: Promise<unknown>,
  look: () => T,
  everyMs: number,
): AsyncIterable<T> {
  const ended = new AbortController();
  const end = (): void => ended.abort();
  work.then(end, end);
  while (!ended.signal.aborted) {
    yield look();
    await pause(everyMs, ended.signal);
  }
  await work;
  yield look();
}
