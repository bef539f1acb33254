import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, test } from "vitest";
import { need } from "../../test/needs/need.ts";
import { findOthers } from "./others.ts";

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
