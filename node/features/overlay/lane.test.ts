import { expect, test } from "vitest";
import { task } from "../../../test/fixtures/named-rows.ts";
import { Lane } from "./lane.ts";

const endpoints = [{ before: undefined, after: task("shop.db", "db1") }];
const CHANGE = { peers: [], services: [], endpoints };

test.each([
  ["a few changes together", 3, null, ["all", "repair", 3]],
  ["all rows after very many changes", 1_000, null, ["all", "repair", "all"]],
  ["all rows after a failure", 3, "broken", ["all", "repair", "broken", "all", null]],
])("a part that was busy gets %s", async (_, count, failure, wanted) => {
  const calls: unknown[] = [];
  const hang = Promise.withResolvers<void>();
  const lane = new Lane({
    sync: async (changed) => void calls.push(changed?.endpoints.length ?? "all"),
    repair: () => hang.promise.finally(() => calls.push("repair")),
    onError: (error) => void calls.push(error),
  });
  await lane.sync(CHANGE);
  void lane.repair();
  // A repair that hangs does not take back the rows that the part has.
  await lane.synced;
  for (let i = 0; i < count; i += 1) void Promise.all([lane.sync(CHANGE), lane.repair()]);
  if (failure === null) hang.resolve();
  else hang.reject(new Error(failure));
  await lane.synced;
  expect(calls).toEqual(wanted);
});
