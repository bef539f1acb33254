import { expect, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import { MOUNT } from "../../test/fixtures/data-cluster.ts";
import { rivalOf } from "./confined.ts";

const HOME = "/var/lib/orch-data/blog";
const [SELF, OTHER] = [{ job: "blog", task: taskId("1-0") }, taskId("2-0")];

function assigned(path: string, desired: "running" | "stopped", job = "blog") {
  const volumes = [{ kind: "bind", source: HOME + path, target: "/in", ...MOUNT } as const];
  return { task: OTHER, desired, container: { job, volumes } };
}

function running(path: string, task: string | null = OTHER) {
  return { task, mounts: [{ volume: null, source: HOME + path, target: "/in", isWritable: true }] };
}

test.each([
  ["a lost task around it", [], [running("/a")], "/a"],
  ["a task in it that is stopping", [assigned("/a/b/c", "stopped")], [running("/a/b/c")], "/a/b/c"],
  ["a task around it that is about to start", [assigned("", "running")], [], ""],
  ["a task that has ended", [assigned("/a", "stopped")], [], null],
  ["the same folder, or a similar name", [assigned("/a/b", "running")], [running("/a/bc")], null],
  ["an admin's other job", [assigned("/a", "running", "sftp")], [running("/a")], null],
  ["a container that is no task", [], [running("/a", null)], null],
])("a task with ./a/b, beside %s", (_, assignments, containers, expected) => {
  const rival = rivalOf(SELF, new Set([`${HOME}/a/b`]), assignments, containers);
  expect(rival?.slice(HOME.length) ?? null).toBe(expected);
});
