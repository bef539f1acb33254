import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { need } from "../../test/needs/need.ts";
import { findOthers } from "./others.ts";

vi.mock("node:fs/promises", { spy: true });

const OWNER = { clusterId: `others-${process.pid}`, nodeId: "self", raftId: 2 };

test.each([
  { flags: [], found: 1 },
  { flags: ["--net"], found: 0 },
  { flags: ["--pid", "--fork"], found: 0 },
])("a task counts as one of this machine only in the same namespaces: $flags", async (row) => {
  need("namespaces");
  const shim = ["orch-task", "/tasks/1-0", "1", "", `${OWNER.clusterId}/other/1`, "0"];
  const child = spawn("unshare", [...row.flags, "setsid", "sh", "-c", "echo; read x", ...shim]);
  await once(child.stdout, "data");
  const others = await findOthers(OWNER);
  child.stdin.end();
  await once(child, "exit");
  expect(others.filter(({ owner }) => owner.clusterId === OWNER.clusterId)).toHaveLength(row.found);
});

// Each read takes several turns of the event loop, and those are long while a node starts.
test("the processes of a machine are read many at a time", async () => {
  need("namespaces");
  const children = Array.from({ length: 32 }, () => spawn("cat"));
  const answer = Promise.withResolvers<string>();
  const read = vi.mocked(readFile).mockClear().mockReturnValue(answer.promise);
  onTestFinished(() => {
    read.mockReset();
    for (const child of children) child.kill();
  });
  const others = findOthers(OWNER);
  await expect.poll(() => read.mock.calls.length).toBeGreaterThan(0);
  expect(read.mock.calls.length).toBeGreaterThanOrEqual(children.length);
  answer.resolve("");
  expect(await others).toEqual([]);
});
