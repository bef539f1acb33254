import { expect, test } from "vitest";
import type { DomainView } from "../../contract/ingress.ts";
import { awaitedRoutes } from "./route-wait.ts";

function route(message: string | null): DomainView {
  return {
    domain: "a.example",
    path: "/",
    url: "https://a.example",
    job: "shop",
    service: "web",
    port: 8000,
    healthyTasks: 1,
    state: message === null ? "waiting" : "failing",
    certificate: null,
    problem: message === null ? null : { message, hint: "" },
    nextAttemptAt: null,
  };
}

const CLOSED = "The service does not listen on port 8000";
const WRONG = `${CLOSED}. It listens on 80`;

test.each([
  [null, null, [1, 1, 1, 1]],
  [CLOSED, CLOSED, [1, 1, 1, 1]],
  [WRONG, WRONG, [1, 1, 0, 0]],
  [CLOSED, WRONG, [1, 1, 1, 0]],
  [null, "The name points to no node", [1, 1, 1, 0]],
])("the wait for a route whose problem is %j, and later %j", (first, later, counts) => {
  const awaited = awaitedRoutes();
  const lines = [0, 9_000, 11_000, 20_000].map((nowMs) =>
    awaited([route(nowMs < 10_000 ? first : later)], nowMs),
  );
  expect(lines.map(({ length }) => length)).toEqual(counts);
});
