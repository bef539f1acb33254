import { expect, test } from "vitest";
import { jobSpec, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { nodeView } from "../../../test/fixtures/views.ts";
import type { Cluster } from "../call.ts";
import { enginesWarning, ignoredOptionsWarning } from "./engines-warning.ts";

const web = serviceSpec("web");
const db = serviceSpec("db");

/** Answers with these nodes, and with a job that has the service `stored`. */
function reader(nodes: readonly object[], stored = web): Cluster["read"] {
  const job = { spec: jobSpec("shop", stored) };
  return ({ kind }) => Promise.resolve({ body: kind === "nodes" ? nodes : job, headers: {} });
}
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
    const read = reader(body);
    expect(await enginesWarning(jobSpec("shop", ...services), { read })).toHaveLength(count);
  },
);

test.each(["cloned", null])(
  "two machines have two engines, also with the id %s",
  async (engineId) => {
    const body = [1, 2].map((n) =>
      nodeView({ engineId, driver: "docker", addresses: [`/ip4/10.0.0.${n}/tcp/7400`] }),
    );
    const read = reader(body);
    expect(await enginesWarning(jobSpec("shop", web, db), { read })).toHaveLength(1);
  },
);

test("a job that was submitted has no error if the nodes cannot be read", async () => {
  const cluster = { read: () => Promise.reject(new Error("no manager")) };
  expect(await enginesWarning(jobSpec("shop", web, db), cluster)).toEqual([]);
});

test("only a job outside the overlay gets warnings, with the reasons of the nodes", async () => {
  const overlay = { reason: "it is not root" };
  const nodes = ["a", "b"].map((name) =>
    Object.assign(nodeView({ name, engineId: name, driver: "docker" }), { overlay }),
  );
  const ports = [{ container: 80, host: 80, protocol: "tcp" }] as const;
  const job = jobSpec("shop", { ...web, replicas: 2, ports }, db);
  expect(await enginesWarning(job, { read: reader(nodes) })).toMatchObject([
    { message: expect.stringContaining("each of the 2 replicas of web needs a node") },
    { hint: expect.stringContaining("b has none, because it is not root.") },
  ]);
  const inside = { ...web, overlay: { address: "10.192.0.1", ports: [] } };
  expect(await enginesWarning(job, { read: reader(nodes, inside) })).toEqual([]);
});

test.for([
  [{ overlay: { address: "10.192.0.1", ports: [] } }, [expect.stringMatching(/back: a=b$/)]],
  [{}, []],
] as const)("options are reported once, and only in the overlay (%#)", async ([stored, wanted]) => {
  const networks = [{ name: "back", driverOptions: { a: "b" } }];
  const job = jobSpec("shop", ...["web", "db"].map((name) => serviceSpec(name, { networks })));
  const body = { spec: jobSpec("shop", serviceSpec("web", stored)) };
  const read = (): Promise<{ body: object; headers: Record<string, string> }> =>
    Promise.resolve({ body, headers: {} });
  const warnings = await ignoredOptionsWarning(job, { read });
  expect(warnings.map(({ message }) => message)).toEqual(wanted);
});
