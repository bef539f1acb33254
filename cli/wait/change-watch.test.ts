import { expect, test } from "vitest";
import { OrchError } from "../../lib/errors.ts";
import { ChangeWatch } from "./change-watch.ts";

/** The lines of an event stream that sends an event, and then says that the node has left. */
async function* lastWords(): AsyncGenerator<string> {
  yield* ["id: 42", `data: ${JSON.stringify({ index: 42, job: "hello" })}`, ""];
  const removed = { code: "removed", message: "gone", details: {}, hint: "" };
  yield* ["event: fault", `data: ${JSON.stringify(removed)}`, ""];
}

test("a node that leaves right after an event is noticed", async () => {
  const client = { hasOthers: false, index: 41, lines: () => Promise.resolve(lastWords()) };
  const options = { concerns: () => true, gatherMs: 10, signal: null };
  const changes = new ChangeWatch(client, options);
  await expect(changes.next()).rejects.toThrow(OrchError);
  changes.stop();
});

test("if there are other nodes, the watch goes on there, and the command reads again", async () => {
  let opened = 0;
  const lines = (): Promise<AsyncGenerator<string>> => {
    opened += 1;
    return Promise.resolve(opened < 3 ? lastWords() : silence());
  };
  const options = { concerns: () => false, gatherMs: 10, signal: null };
  const changes = new ChangeWatch({ hasOthers: true, index: 41, lines }, options);
  for (const _ of [1, 2]) expect(await changes.next()).toBe(true);
  expect(opened).toBe(3);
  changes.stop();
});

/** The lines of an event stream that stays open. */
async function* silence(): AsyncGenerator<string> {
  yield ": still here";
  await new Promise(() => undefined);
}
