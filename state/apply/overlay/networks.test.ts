import * as fc from "fast-check";
import { expect, test } from "vitest";
import { serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { networkKey, networksOf } from "../../overlay/networks.ts";
import { MAX_CREATED_NETWORKS } from "./networks.ts";

const step = fc.record({
  does: fc.constantFrom("create", "remove", "join", "default", "leave", "rollback"),
  name: fc.constantFrom("back", "shop_default"),
  isInternal: fc.boolean(),
});

test("a network comes and goes only without services, and its services have its settings", async () => {
  await fc.assert(
    fc.property(fc.array(step, { size: "medium", maxLength: 20 }), (steps) => {
      const cluster = new TestCluster();
      const { state } = cluster;
      const joined = (): ReturnType<typeof networksOf> =>
        state.jobs.get("shop")?.spec.services.flatMap(networksOf) ?? [];
      for (const { does, name, isInternal } of steps) {
        const old = state.networks.get(name);
        const isUsed = joined().some((each) => networkKey("shop", each) === name);
        const network = { name, ...(isInternal && { isInternal }) };
        const networks = [{ name: "n", engineName: name, isExternal: true } as const];
        if (does === "create") cluster.apply({ kind: "network-create", network });
        if (does === "remove")
          cluster.apply({ kind: "network-remove", name, createdIndex: old?.createdIndex ?? 0 });
        if (does === "join") cluster.put("shop", serviceSpec("web", { networks }));
        if (does === "default") cluster.put("shop", serviceSpec("web"));
        if (does === "leave") cluster.apply({ kind: "job-remove", job: "shop", force: true });
        if (does === "rollback")
          cluster.apply({ kind: "job-rollback", job: "shop", to: null, ifVersion: null });
        const mayChange = !isUsed && does === (old === undefined ? "create" : "remove");
        expect(state.networks.get(name) !== old).toBe(mayChange);
        const wrong = joined().filter((each) => {
          const record = state.networks.get(networkKey("shop", each));
          if (record === undefined) return false;
          return (
            each.isExternal === true || (record.isInternal === true && each.isInternal !== true)
          );
        });
        expect(wrong).toEqual([]);
      }
    }),
    { numRuns: 100 },
  );
});

test("a late removal spares a new network of the same name", () => {
  const cluster = new TestCluster();
  const create = { kind: "network-create", network: { name: "back" } } as const;
  const remove = { kind: "network-remove", name: "back", createdIndex: 2 } as const;
  const outcomes = [create, remove, create, remove].map((command) => cluster.apply(command).kind);
  expect(outcomes).toEqual(["done", "done", "done", "refused"]);
});

test("the number of networks is limited", () => {
  const cluster = new TestCluster();
  for (let n = 0; n <= MAX_CREATED_NETWORKS; n++)
    cluster.apply({ kind: "network-create", network: { name: `n${n}` } });
  expect(cluster.state.networks.size).toBe(MAX_CREATED_NETWORKS);
});
