import { expect, test } from "vitest";
import type { NodeView } from "../../contract/nodes.ts";
import { placeWorker } from "./workers.ts";

const node = (id: string, worker?: "confined"): NodeView => Object({ id, worker });
const BEFORE = [node("full"), node("old", "confined")];
const SETTINGS = ["--label", "zone=a=b", "--no-vote", "--label=disk=ssd", "--datacenter", "east"];

async function labelled(stdout: string, settings = SETTINGS): Promise<unknown[]> {
  const calls: unknown[] = [];
  const admin = {
    nodes: () => Promise.resolve([...BEFORE, node("other"), node("fresh", "confined")]),
    label: (...call: unknown[]) => Promise.resolve(calls.push(call)),
  };
  await placeWorker("two", { admin, nodes: BEFORE }, settings, { stdout, stderr: "" });
  return calls;
}

test("a new worker gets its labels and its datacenter through the user's API", async () => {
  expect(await labelled("orch 1: node two (fresh)")).toEqual([
    ["fresh", { labels: { zone: "a=b", disk: "ssd" }, datacenter: "east" }],
  ]);
  expect(await labelled("", ["--no-vote"])).toEqual([]);
});

test.each(["full", "old", "other", ""])("a machine that says it is %j gets none", async (id) => {
  await expect(labelled(`node two (${id})`)).rejects.toThrow("has not got its labels");
});
