import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { whileValid } from "./while-valid.ts";

const holder = { id: "1", name: "eye", role: "view", jobs: [], grants: [] } as const;
const NEVER = new Promise<void>(() => {});

/** A channel that sends one message and then hangs, also when it is told to end. */
function channel(confirm: () => Promise<unknown>) {
  const seen: { signal?: AbortSignal } = {};
  const open = async function* (_input: unknown, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    seen.signal = signal;
    yield Uint8Array.of(1);
    await NEVER;
  };
  const answer = whileValid({ kind: "channel", open }, { holder, confirm });
  const guarded = present(answer.kind === "channel" ? answer : null, "it is still a channel");
  const messages = guarded.open(open(null, AbortSignal.abort()), new AbortController().signal);
  return { messages: messages[Symbol.asyncIterator](), seen };
}

const revoked = (): Promise<never> => Promise.reject(new Error("revoked"));

test("a silent channel fails with the reason once its token is refused", async () => {
  const { messages } = channel(revoked);
  await messages.next();
  await expect(messages.next()).rejects.toThrow("revoked");
});

test("the source is told to end even if the client reads nothing", async () => {
  const { messages, seen } = channel(revoked);
  await messages.next();
  await expect.poll(() => seen.signal?.aborted, { timeout: 30_000 }).toBe(true);
  await expect(messages.next()).rejects.toThrow("revoked");
});

test("a channel with a valid token stays open until its client ends it", async () => {
  let checks = 0;
  const { messages, seen } = channel(async () => checks++);
  await messages.next();
  await expect.poll(() => checks, { timeout: 30_000 }).toBeGreaterThan(0);
  expect(seen.signal?.aborted).toBe(false);
  await messages.return?.();
  expect(seen.signal?.aborted).toBe(true);
});
