import { describe, expect, it } from "vitest";
import { taskId } from "../../../state/ids.ts";
import type { Exclusion, Reason } from "../../../state/tasks/reason.ts";
import { messageText, reasonView } from "./reason.ts";

const SAME = { dateOffsetMs: 0 };
const UNTIL_MS = Date.UTC(2026, 0, 31, 3, 12, 45);
const task = taskId("3-0");

describe("the sentence for a reason", () => {
  it.each<[Exclusion, one: string, two: string]>([
    [{ filter: "down", nodes: 1 }, "is down", "are down"],
    [{ filter: "leaving", nodes: 1 }, "is leaving", "are leaving"],
    [{ filter: "takes-no-tasks", nodes: 1 }, "takes no tasks", "take no tasks"],
    [
      { filter: "driver", nodes: 1, driver: "docker" },
      "lacks the docker driver",
      "lack the docker driver",
    ],
    [
      { filter: "constraint", nodes: 1, constraint: "node.labels.zone==eu" },
      "does not match node.labels.zone==eu",
      "do not match node.labels.zone==eu",
    ],
    [
      { filter: "resource", nodes: 1, resource: "cpuMilli", needed: 900, bestFree: 400 },
      "lacks CPU (900 milli-CPU needed, at most 400 milli-CPU free)",
      "lack CPU (900 milli-CPU needed, at most 400 milli-CPU free)",
    ],
    [
      { filter: "host-port", nodes: 1, port: 8080, protocol: "tcp" },
      "already uses host port 8080/tcp",
      "already use host port 8080/tcp",
    ],
    [
      { filter: "port-range", nodes: 1 },
      "has no free port left in its range",
      "have no free port left in their range",
    ],
  ])("agrees with the number of nodes: %j", (exclusion, one, two) => {
    const text = (nodes: number): string =>
      messageText({ code: "no-node-fits", nodes, excluded: [{ ...exclusion, nodes }] }, SAME);
    expect(text(1)).toBe(`no node fits: 1 node, 1 ${one}`);
    expect(text(2)).toBe(`no node fits: 2 nodes, 2 ${two}`);
  });

  it.each<[Reason, string]>([
    [{ code: "no-node-fits", nodes: 0, excluded: [] }, "no node fits: the cluster has no nodes"],
    [
      { code: "mass-failure-hold", untilMs: UNTIL_MS, down: 4, nodes: 6 },
      "held back until 03:12:45Z: 4 of 6 nodes went down within a minute; `orch cluster release` places it now",
    ],
    [
      { code: "replacement-delay", untilMs: UNTIL_MS, task, nodeName: null },
      "held back until 03:12:45Z, because 3-0 may run until then on a node that was removed (partition: at-most-one)",
    ],
    [
      { code: "replacement-delay", untilMs: null, task, nodeName: "a" },
      "held back because 3-0 may still run on a, which is down or has no Docker engine now; bring it back, or switch its machine off and run `orch node rm a`",
    ],
    [{ code: "placed", nodeName: "a", previous: null }, "placed on a"],
    [{ code: "placed", nodeName: "a", previous: task }, "placed on a in place of 3-0"],
    [{ code: "outdated", version: 3 }, "told to stop: version 3 of its job replaces it"],
    [{ code: "scaled-down", replicas: 2 }, "told to stop: its service was scaled down to 2"],
    [{ code: "service-stopped" }, "told to stop: its service was stopped"],
    [
      { code: "service-removed", version: 3 },
      "told to stop: version 3 of its job no longer has its service",
    ],
  ])("says what happened and what to do: %j", (reason, text) => {
    expect(messageText(reason, SAME)).toBe(text);
  });
});

it("the API shows a reason with its times in ISO 8601, and none for plain text", () => {
  const hold: Reason = { code: "mass-failure-hold", untilMs: UNTIL_MS, down: 4, nodes: 6 };
  const until = "2026-01-31T03:12:45.000Z";
  expect(reasonView(hold, SAME)).toEqual({ code: "mass-failure-hold", until, down: 4, nodes: 6 });
  const delay: Reason = { code: "replacement-delay", untilMs: null, task, nodeName: "a" };
  expect(reasonView(delay, SAME)).toEqual({
    code: "replacement-delay",
    until: null,
    task: "3-0",
    nodeName: "a",
  });
  expect(reasonView("exited with code 1", SAME)).toBeNull();
});

it.each<Reason>([
  { code: "data-missing", volume: "v", nodeName: "a" },
  { code: "data-elsewhere", volume: "v", nodeName: "a", exclusion: null },
  { code: "data-elsewhere", volume: "v", nodeName: "a", exclusion: { filter: "down", nodes: 1 } },
  {
    code: "data-elsewhere",
    volume: "v",
    nodeName: "a",
    exclusion: { filter: "leaving", nodes: 1 },
  },
])("giving data up is advised last, and only if no other is known to exist: %j", (reason) => {
  const forget = ["volume", "forget", "v"];
  expect(messageText(reason, SAME)).not.toContain("forget");
  expect(messageText({ ...reason, forget, rescue: "recover" }, SAME)).not.toContain("forget");
  expect(messageText({ ...reason, forget }, SAME)).toMatch(
    /, or, only if .*`orch volume forget v`/,
  );
});
