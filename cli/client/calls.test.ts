import { expect, expectTypeOf, test } from "vitest";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { Client } from "./client.ts";
import { urlOf } from "./url.ts";

/* The compiler checks these two functions. They never run. */

const readJob = (client: Client) => client.get("/v1/jobs/{name}", { name: "shop" });

const mistakes = (client: Client): Promise<unknown>[] => [
  // @ts-expect-error -- no such path
  client.get("/v1/job"),
  // @ts-expect-error -- the path does not have this method
  client.write("PUT /v1/jobs/{name}/stop", { name: "shop" }),
  // @ts-expect-error -- the name is missing
  client.get("/v1/jobs/{name}", {}),
  // @ts-expect-error -- only the manager answers this
  client.get("/v1/ingress", { consistency: "stale" }),
  // @ts-expect-error -- no such value
  client.get("/v1/tasks", { all: "yes" }),
  // @ts-expect-error -- the body is missing
  client.write("POST /v1/jobs/{name}/scale", { name: "shop" }),
  // @ts-expect-error -- each service has its own number
  client.write("POST /v1/jobs/{name}/scale", { name: "shop", body: { replicas: 3 } }),
  // @ts-expect-error -- the answer is a stream
  client.get("/v1/events"),
];

test("a call has the types of its route", () => {
  expectTypeOf(readJob).returns.resolves.toEqualTypeOf<JobView>();
  expectTypeOf(mistakes).toBeFunction();
});

test("parameters are escaped, and go into the path or else the query", () => {
  expect(urlOf("/v1/jobs/{name}/stop", { name: "a/../b $&", body: {} })).toBe(
    "/v1/jobs/a%2F..%2Fb%20%24%26/stop",
  );
  expect(urlOf("/v1/tasks", { job: "a&b", node: undefined, all: false })).toBe(
    "/v1/tasks?job=a%26b&all=false",
  );
});
