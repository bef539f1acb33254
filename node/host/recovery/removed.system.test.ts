import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { type Fault, fault } from "../../../lib/errors.ts";
import { nodeId } from "../../../state/ids.ts";
import { clearRemoved, recordingRemoval, refuseRemoved } from "./removed.ts";

const IDENTITY = {
  clusterId: "c1",
  node: nodeId("n-1"),
  raftId: 1,
  peers: [],
  joinSecret: "c2VjcmV0",
  memberSecret: "bWVtYmVy",
};
let folder = "";
const told: (Fault | "left")[] = [];

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "orch-r-"));
  told.length = 0;
});

afterEach(() => rmSync(folder, { recursive: true, force: true }));

function noting(): ReturnType<typeof recordingRemoval> {
  return recordingRemoval(folder, IDENTITY, {
    fatal: (reason) => told.push(reason),
    left: () => told.push("left"),
  });
}

test("a node that left cannot start from its folder again, until the folder is recovered", () => {
  noting().left();
  expect(told).toEqual(["left"]);
  expect(() => refuseRemoved(folder, IDENTITY)).toThrow(
    /node n-1 of cluster c1, .*: it left on request/,
  );
  clearRemoved(folder);
  expect(() => refuseRemoved(folder, IDENTITY)).not.toThrow();
});

test("a node that was removed cannot start again, but one that ended for another reason can", () => {
  const full = fault("data-unwritable", "The disk is full", "");
  noting().fatal(full);
  expect(() => refuseRemoved(folder, IDENTITY)).not.toThrow();
  const removed = fault("removed", "No longer a member", "");
  noting().fatal(removed);
  expect(told).toEqual([full, removed]);
  expect(() => refuseRemoved(folder, IDENTITY)).toThrow(/No longer a member/);
});

test("a folder that cannot be written does not keep the node from ending", () => {
  rmSync(folder, { recursive: true });
  noting().left();
  expect(told).toEqual(["left"]);
});
