import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { fault } from "../../lib/errors.ts";
import { datasetOf } from "../../state/data/dataset.ts";
import { keptOf } from "../../state/data/kept.ts";
import { ordersOf } from "../../state/data/orders.ts";
import { IN_PLACE, openOperations, WORK } from "../../state/data/records.ts";
import { isLastResort } from "../../state/data/risk.ts";
import { idOf } from "../../test/fixtures/cluster.ts";
import { copied, DataCluster, DB } from "../../test/fixtures/data-cluster.ts";
import { recoveryPoints } from "./recovery.ts";

/* Recoveries and restores that are asked for while a node puts data in place. */

const KEEP = { last: 1, daily: 0, weekly: 0, monthly: 0 };
const TARGET = { name: "t", repository: "/t", everyMs: null, keep: KEEP };
const RESTORE = {
  kind: "restore",
  ...DB,
  others: [],
  target: "t",
  snapshot: "s",
  dateMs: 0,
} as const;

/** The data is on `a`, and `b` and `c` have the copy `generation`. */
function withCopies(): { cluster: DataCluster; generation: string } {
  const cluster = new DataCluster(copied(2));
  cluster.apply({ kind: "backup-target-put", target: TARGET });
  cluster.wait(10_000);
  return { cluster, generation: cluster.last.generation };
}

/** A move waits for its install on `b`, and a user asks for other data on `node`. */
function interrupted(kind: string, node: string): { cluster: DataCluster; move: () => unknown } {
  const { cluster, generation } = withCopies();
  cluster.move("b");
  cluster.run("install");
  cluster.silent.add("b");
  const { id } = cluster.last;
  if (kind === "recovery") cluster.recover(node, node === "a" ? IN_PLACE : generation);
  else cluster.ask({ ...RESTORE, node: idOf(node) });
  return { cluster, move: () => cluster.state.dataOperations.get(id)?.phase };
}

const RESCUES = ["recovery", "restore"].flatMap((kind) =>
  ["a", "b", "c"].map((node) => [kind, node] as const),
);

test.each(RESCUES)("a %s on %s lets a healthy install end", (kind, node) => {
  const { cluster, move } = interrupted(kind, node);
  cluster.run();
  cluster.silent.clear();
  cluster.run();
  expect([move(), cluster.places]).toEqual(["done", [kind === "restore" ? node : "b"]]);
});

test.each(RESCUES)("a %s on %s ends an install that has stalled", (kind, node) => {
  const { cluster, move } = interrupted(kind, node);
  cluster.wait(60_000);
  expect(ordersOf(cluster.state, idOf("b")).map((order) => order.kind)).not.toContain("install");
  cluster.silent.clear();
  cluster.run();
  expect([move(), cluster.places, openOperations(cluster.state)]).toEqual([
    "cancelled",
    [node],
    [],
  ]);
});

test.each(RESCUES)(
  "after a failed %s on %s, a node that returns ends its install",
  (kind, node) => {
    const { cluster, move } = interrupted(kind, node);
    cluster.liveness("b", "down");
    cluster.full.add(node);
    cluster.run();
    expect(cluster.last.phase).toBe("failed");
    const prune = (name: string) =>
      cluster.apply({ kind: "data-prune", kept: [{ ...DB, node: idOf(name), generation: WORK }] });
    expect([prune("b").kind, prune("c").kind]).toEqual(["refused", "done"]);
    cluster.full.clear();
    cluster.silent.clear();
    cluster.liveness("b", "ready");
    cluster.run();
    expect([move(), cluster.places]).toEqual(["done", ["b"]]);
  },
);

test("a restore sets all copies aside, even if the date of its backup is later than theirs", () => {
  const { cluster, generation } = withCopies();
  cluster.ask({ ...RESTORE, node: null, dateMs: cluster.now + 3_600_000 });
  cluster.run();
  const rows = keptOf(cluster.state, { name: DB.volume, slot: 1 });
  const kinds = rows.filter((row) => row.generation === generation).map(({ kind }) => kind);
  expect(kinds).toEqual(["aside", "aside"]);
});

function choices({ state }: DataCluster): readonly string[] {
  const record = present(state.volumes.get("j_db.1"), "the volume exists");
  return recoveryPoints(state, datasetOf(state, record)).map(({ node }) => node.slice(3));
}

test("data that an install may not have set aside is the last choice, and replaces no other", () => {
  const { cluster } = withCopies();
  cluster.ask({ ...RESTORE, node: null });
  cluster.run("install");
  const rows = keptOf(cluster.state, { name: DB.volume, slot: 1 });
  expect(rows.map((row) => isLastResort(cluster.state, row))).toEqual([true, true, true]);
  expect(choices(cluster)).toEqual(["b", "c", "a"]);
  const result = { bytes: { "j_db.1": 1 } };
  cluster.apply({
    kind: "data-result",
    node: idOf("a"),
    order: `${cluster.last.id} install`,
    result,
  });
  cluster.run();
  expect(choices(cluster)).toEqual(["a", "b", "c"]);
});

test.each([
  ["not-found", ["c", "b"]],
  ["data-unwritable", ["b", "c"]],
] as const)("after a recovery on b has failed with %s, the choices are %j", (code, expected) => {
  const { cluster, generation } = withCopies();
  cluster.liveness("a", "down");
  cluster.failure = fault(code, "It has failed", "");
  cluster.full.add("b");
  cluster.recover("b", generation);
  cluster.run();
  expect(choices(cluster)).toEqual(expected);
});
