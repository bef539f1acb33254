import { expect, test } from "vitest";
import type { MissingCopyView } from "../../../../contract/maintenance.ts";
import { present } from "../../../../lib/assert.ts";
import { idOf } from "../../../../test/fixtures/cluster.ts";
import { copied, DataCluster, DB, db } from "../../../../test/fixtures/data-cluster.ts";
import { drainView } from "./maintenance.ts";

const COPY_NOW = { arguments: ["volume", "copy", "j_db"] };
const has = (text: string): unknown => expect.stringContaining(text);

function missing({ state }: DataCluster, name: string): readonly MissingCopyView[] | undefined {
  return drainView(state, present(state.findNode(name), "it is a member")).missingCopies;
}

function drain(cluster: DataCluster, name: string, withData = false): void {
  const more = withData && ({ withData } as const);
  cluster.apply({ kind: "node-availability", node: idOf(name), availability: "draining", ...more });
}

/** The data is on a, and its first copy on b. */
function withCopies(count: number): DataCluster {
  const cluster = new DataCluster(copied(count));
  cluster.wait(10_000);
  expect(cluster.kept).toContain("copy b");
  return cluster;
}

test("the copy on a drained node is missing until another node has one", () => {
  const cluster = withCopies(1);
  expect(missing(cluster, "c")).toEqual([]);
  expect(missing(cluster, "b")).toMatchObject([{ copies: 0, isComing: false }]);
  drain(cluster, "b");
  const coming = [{ name: "j_db", copies: 0, wanted: 1, isComing: true }];
  expect(missing(cluster, "b")).toMatchObject(coming);
  cluster.silent.add("c");
  cluster.wait(10_000);
  expect(missing(cluster, "b")).toMatchObject(coming);
  cluster.silent.clear();
  cluster.run();
  expect([missing(cluster, "b"), cluster.kept]).toEqual([[], ["copy c"]]);
});

test("data that has moved to the holder of its copy needs a new one", () => {
  const cluster = withCopies(1);
  drain(cluster, "a", true);
  cluster.run();
  expect(cluster.places).toEqual(["b"]);
  expect(missing(cluster, "a")).toMatchObject([{ copies: 0, isComing: true }]);
  cluster.wait(10_000);
  expect(missing(cluster, "a")).toEqual([]);
});

test("data without copies lacks none after its move", () => {
  const cluster = new DataCluster(db());
  drain(cluster, "a", true);
  cluster.run();
  expect([missing(cluster, "a"), cluster.kept]).toEqual([[], ["left a"]]);
});

test.each<readonly [string, number, (cluster: DataCluster) => void, object]>([
  ["all other machines have one", 2, () => {}, { copies: 1, cause: has("No further machine") }],
  [
    "the other machine is down",
    1,
    (c) => c.liveness("c", "down"),
    { cause: has("No further machine") },
  ],
  [
    "the other holder is drained too",
    2,
    (c) => drain(c, "c"),
    { copies: 0, summary: has("last copy") },
  ],
  [
    "the owner is down",
    1,
    (c) => c.liveness("a", "down"),
    { remedy: { arguments: ["volume", "recover", "j_db"] } },
  ],
  ["the copy fails", 1, (c) => c.full.add("c"), { cause: has("disk is full"), remedy: COPY_NOW }],
])("no copy is coming if %s", (_why, count, harm, fields) => {
  const cluster = withCopies(count);
  drain(cluster, "b");
  harm(cluster);
  cluster.wait(10_000);
  expect(missing(cluster, "b")).toMatchObject([{ isComing: false, ...fields }]);
});

test("a copy that was made by hand is made anew by hand", () => {
  const cluster = new DataCluster(db());
  cluster.ask({ kind: "copy", ...DB });
  cluster.run();
  drain(cluster, "b");
  expect(missing(cluster, "b")).toMatchObject([{ isComing: false, remedy: COPY_NOW }]);
  cluster.ask({ kind: "copy", ...DB });
  expect(missing(cluster, "b")).toMatchObject([{ isComing: true }]);
  cluster.run();
  expect(missing(cluster, "b")).toEqual([]);
});
