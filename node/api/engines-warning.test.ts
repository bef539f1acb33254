import { expect, test } from "vitest";
import { jobSpec, serviceSpec } from "../../test/fixtures/cluster.ts";
import { nodeView } from "../../test/fixtures/views.ts";
import { enginesWarning } from "./engines-warning.ts";

const web = serviceSpec("web");
const db = serviceSpec("db");
const onHost = serviceSpec("db", { options: { networkMode: "host" } });

test.each([
  [["a", "b"], [web, db], 1],
  [["a", "b", null], [web, db], 1],
  [["a", "a", null], [web, db], 0],
  [["a", "b"], [web], 0],
  [["a", "b"], [web, onHost], 0],
] as const)(
  "engines %j with these services give a warning or none",
  async (ids, services, count) => {
    const body = ids.map((engineId) =>
      nodeView({ engineId, driver: engineId === null ? "process" : "docker" }),
    );
    const read = () => Promise.resolve({ body, headers: {} });
    expect(await enginesWarning(jobSpec("shop", ...services), { read })).toHaveLength(count);
  },
);

test.each(["cloned", null])(
  "two machines have two engines, also with the id %s",
  async (engineId) => {
    const body = [1, 2].map((n) =>
      nodeView({ engineId, driver: "docker", addresses: [`/ip4/10.0.0.${n}/tcp/7400`] }),
    );
    const read = () => Promise.resolve({ body, headers: {} });
    expect(await enginesWarning(jobSpec("shop", web, db), { read })).toHaveLength(1);
  },
);

test("a job that was submitted has no error if the nodes cannot be read", async () => {
  const cluster = { read: () => Promise.reject(new Error("no manager")) };
  expect(await enginesWarning(jobSpec("shop", web, db), cluster)).toEqual([]);
});
