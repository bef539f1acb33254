import { afterEach, expect, test } from "vitest";
import type { ApiHandler } from "../../test/fixtures/api.ts";
import { orch, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { nodeView } from "../../test/fixtures/views.ts";

/** A node that has left its cluster still answers for two seconds. */

const apis: TestApi[] = [];

afterEach(async () => {
  await Promise.all(apis.splice(0).map((api) => api.stop()));
});

async function serve(answer: ApiHandler): Promise<TestApi> {
  const api = await TestApi.start({ "*": answer });
  apis.push(api);
  return api;
}

const LEFT = sendJson(
  { code: "removed", message: "This node has left its cluster", details: {}, hint: "Join." },
  403,
);
const NOBODY = sendJson({ code: "no-manager", message: "nobody", details: {}, hint: "" }, 503);

test.each([
  ["a read", ["node", "ls"], [nodeView()]],
  ["a write", ["cluster", "release"], { changed: true, version: null, massFailureHold: null }],
])("%s continues on the next node, with the same idempotency key", async (_, words, answer) => {
  const left = await serve(LEFT);
  const other = await serve(sendJson(answer));
  const done = await orch(words, { ORCH_HOST: `${left.host},${other.host}` });
  expect(done.code).toBe(0);
  expect(left.seen).toHaveLength(1);
  expect(other.seen[0]).toMatchObject({ url: left.seen[0]?.url, key: left.seen[0]?.key });
});

test("the key of a write stays the same on the next node", async () => {
  const left = await serve(LEFT);
  const other = await serve(sendJson({ changed: true, version: null }));
  const words = ["config", "rm", "app"];
  expect((await orch(words, { ORCH_HOST: `${left.host},${other.host}` })).code).toBe(0);
  expect(left.seen[0]?.key).toMatch(/\S/u);
  expect(other.seen.map(({ key }) => key)).toEqual([left.seen[0]?.key]);
});

test("if no other node can be reached, the error says at once that the node has left", async () => {
  const left = await serve(LEFT);
  for (const host of [left.host, `${left.host},unix:///nonexistent/orch.sock`]) {
    const done = await orch(["config", "rm", "app"], { ORCH_HOST: host });
    expect(done).toMatchObject({ code: 77, stdout: "" });
    expect(done.stderr).toContain("Error: This node has left its cluster");
  }
  expect(left.seen).toHaveLength(2);
});

test("a write that no other node takes in time was not made", async () => {
  const [left, other] = [await serve(LEFT), await serve(NOBODY)];
  const words = ["config", "rm", "app", "--timeout", "1s"];
  const done = await orch(words, { ORCH_HOST: `${left.host},${other.host}` });
  expect(done.code).toBe(75);
  expect(done.stderr).toContain("Error: nobody");
});
