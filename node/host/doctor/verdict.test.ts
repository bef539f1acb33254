import { once } from "node:events";
import { expect, test } from "vitest";
import { nodeView } from "../../../test/fixtures/views.ts";
import type { NodeView } from "../../../contract/nodes.ts";
import type { Checkup, Path } from "./checkup.ts";
import { doctorView, note } from "./finding.ts";
import { reportLines } from "../../../runtime/local/doctor-report.ts";
import { judgeCluster } from "./verdict.ts";
import { type Visit, visitAll } from "./visits.ts";

const GOOD = {
  address: "10.0.0.9:7400",
  failure: null,
  mayBeBehindNat: false,
  narrow: null,
  tunnel: "direct",
} as const;

function nodes(count: number, change: (id: string) => Partial<NodeView> = () => ({})): NodeView[] {
  return Array.from({ length: count }, (_, at) => `n${at}`).map((id) =>
    nodeView({
      id,
      name: id,
      status: "ready",
      version: "0.2.0",
      holdsLog: false,
      manager: id === "n0",
      ...change(id),
    }),
  );
}

/** Visits nodes that answer at once. A node for which `own` returns null hangs. */
function visit(
  all: readonly NodeView[],
  path: (from: string, to: string) => Partial<Path>,
  own: (id: string) => Partial<Checkup> | null = () => ({}),
  leftMs = 60_000,
): Promise<Visit[]> {
  return visitAll(
    all,
    async ({ id }, peers, signal) => {
      const told = own(id);
      if (told === null) await once(signal, "abort").then(() => signal.throwIfAborted());
      const paths = peers.map((node) => ({ node, ...GOOD, ...path(id, node) }));
      const dates = { startedMs: Date.now(), endedMs: Date.now(), isSynchronized: null };
      return { findings: [], barriers: [], tunnelPort: 7400, paths, ...dates, ...told };
    },
    leftMs,
  );
}

test("in 300 nodes, each is tried by 8, and one machine's fault is one finding", async () => {
  const tried: string[] = [];
  const visits = await visit(nodes(300), (from, to) => {
    tried.push(to);
    if (to === "n5") return { failure: "no answer" };
    if ([from, to].includes("n100")) return { tunnel: "relayed" };
    return [from, to].includes("n200") ? { narrow: { mtu: 1400, device: `of-${from}` } } : {};
  });
  expect(new Set([...Map.groupBy(tried, String).values()].map(({ length }) => length))).toEqual(
    new Set([8]),
  );
  expect(judgeCluster(visits)).toMatchObject([
    { node: "n5", severity: "problem", message: expect.stringContaining("and 3 more cannot") },
    { node: "n100", severity: "problem", message: expect.stringContaining("UDP port 7400") },
    { node: "n200", fix: "ip link set dev of-n200 mtu 1400" },
  ]);
});

test("nodes that hang end with the time limit, and the report stays short", async () => {
  const slow = { findings: [note("kernel", "Slow", null)] };
  const visits = await visit(
    nodes(300),
    () => ({}),
    (id) => (id.length < 4 ? slow : null),
    2_000,
  );
  const lines = reportLines(doctorView("cluster", ["n0"], judgeCluster(visits)));
  expect(lines).toEqual([
    "Problem on n100, n101, n102, n103, n104 and 195 more (node): The time was up before the node had answered",
    "  Run:  orch doctor --timeout 5m",
    "Note on n0, n1, n2, n3, n4 and 95 more (kernel): Slow",
    "Checked 1 node: 1 problem.",
  ]);
});

test("a node behind NAT is no problem", async () => {
  const hidden = { failure: "no answer", mayBeBehindNat: true };
  const visits = await visit(nodes(3), (_from, to) => (to === "n2" ? hidden : {}));
  expect(judgeCluster(visits)).toMatchObject([{ node: "n2", severity: "note" }]);
});

test("one synchronized clock outweighs two that agree", async () => {
  const right = { isSynchronized: true, startedMs: Date.now() + 9e6, endedMs: Date.now() + 9e6 };
  const visits = await visit(
    nodes(3),
    () => ({}),
    (id) => (id === "n2" ? right : {}),
  );
  const behind = { message: expect.stringMatching(/ s behind that of n2$/) };
  expect(judgeCluster(visits)).toMatchObject([
    { node: "n0", ...behind },
    { node: "n1", ...behind },
  ]);
});

test("a finding that concerns no node names none", () => {
  const view = doctorView("cluster", ["a"], [{ node: "", ...note("ingress", "No name", null) }]);
  expect(reportLines(view)[0]).toBe("Note (ingress): No name");
});
