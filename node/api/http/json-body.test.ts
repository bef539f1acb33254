import Fastify from "fastify";
import { expect, test } from "vitest";
import { MAX_JSON_DEPTH, onlyJson } from "./json-body.ts";

const nested = (depth: number): string => "[".repeat(depth) + "]".repeat(depth);

test.for([
  { name: "the deepest body", payload: nested(MAX_JSON_DEPTH), isRead: true },
  { name: "many shallow lists", payload: `[${"[{}],".repeat(1_000)}0]`, isRead: true },
  { name: "brackets in a string", payload: JSON.stringify(`"${nested(1_000)}`), isRead: true },
  { name: "one level more", payload: nested(MAX_JSON_DEPTH + 1), isRead: false },
  { name: "objects that never end", payload: '{"a":'.repeat(100_000), isRead: false },
  { name: "lists after a backslash", payload: `["\\\\",${nested(1_000)}]`, isRead: false },
])("nesting is limited before parsing: $name", async ({ payload, isRead }) => {
  const app = Fastify();
  onlyJson(app);
  app.post("/", () => "read");
  const headers = { "content-type": "application/json" };
  const { body } = await app.inject({ method: "POST", url: "/", headers, payload });
  expect(body).toMatch(isRead ? /^read$/ : /nests more than 200 levels/);
});
