import { expect, test } from "vitest";
import { chooseCluster, type Wishes } from "./choice.ts";

const contexts = ["prod", "test"].map((name) => ({ name, hosts: [`ssh://${name}`] }));

function chosen(wishes: Partial<Wishes>): string {
  const choice = chooseCluster({
    hostFlag: null,
    contextFlag: null,
    hostVariable: null,
    contextVariable: null,
    hasDataFolder: false,
    hasDev: false,
    contexts: () => ({ current: "prod", contexts }),
    ...wishes,
  });
  if (choice.kind === "context") return choice.context.name;
  return choice.kind === "hosts" ? choice.hosts : choice.kind;
}

test.each<[Partial<Wishes>, string]>([
  [{}, "prod"],
  [{ contexts: () => ({ current: null, contexts }), hasDev: true }, "local"],
  [{ hasDev: true }, "dev"],
  [{ hasDataFolder: true }, "local"],
  [{ hasDev: true, hasDataFolder: true, contextVariable: "test" }, "test"],
  [{ hostVariable: "a" }, "a"],
  [{ hostVariable: "a", contextFlag: "test" }, "test"],
  [{ hostVariable: "a", contextFlag: "local" }, "local"],
  [{ hostVariable: "a", contextVariable: "test", hostFlag: "b" }, "b"],
])("%j chooses %s", (wishes, expected) => {
  expect(chosen(wishes)).toBe(expected);
});

test("an unknown context and competing wishes never fall back to another cluster", () => {
  expect(() => chosen({ contextVariable: "tset" })).toThrow('There is no context "tset"');
  expect(() => chosen({ contextFlag: "" })).toThrow('There is no context ""');
  expect(() => chosen({ hostFlag: "a", contextFlag: "test" })).toThrow("Both --host and --context");
  expect(() => chosen({ hostVariable: "a", contextVariable: "test" })).toThrow("Both ORCH_HOST");
});
