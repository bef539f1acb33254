import { expect, test } from "vitest";
import { fault } from "../../../lib/errors.ts";
import { copied, DB } from "../../../test/fixtures/data-cluster.ts";
import { DiskCluster } from "../../../test/fixtures/disk-cluster.ts";

const hasCapture = ({ state }: DiskCluster) => state.volumes.get("j_db.1")?.hasCapture === true;
const COPY = {
  kind: "data-request",
  request: { kind: "copy", ...DB },
  isScheduled: false,
} as const;

test.each([
  ["a copy", COPY, "capture"],
  ["a snapshot", { kind: "snapshot-create", job: "j" }, "prepare"],
  ["a prepared snapshot", { kind: "snapshot-create", job: "j" }, "keep"],
] as const)("the partial capture of %s is deleted if it fails or is cancelled", (_, ask, order) => {
  for (const answer of [fault("unknown", "It was ended", ""), null]) {
    const cluster = new DiskCluster(copied(1));
    expect(hasCapture(cluster)).toBe(true);
    cluster.answers.set(order, answer).set("drop", null);
    cluster.apply(ask);
    for (const { id } of cluster.run(1).open) cluster.apply({ kind: "data-cancel", operation: id });
    const dropped = [...cluster.state.keptData.values()].filter((row) => row.dropped);
    expect([hasCapture(cluster), dropped.map((row) => row.generation)]).toEqual([
      false,
      expect.arrayContaining(["work"]),
    ]);
  }
});

test("a capture stays if the live data is missing", () => {
  const cluster = new DiskCluster(copied(1));
  cluster.answers.set("capture", fault("not-found", "It is gone", "", { missingPart: "j_db.1" }));
  cluster.apply(COPY);
  expect(hasCapture(cluster.run(1))).toBe(true);
});

test("a schedule keeps the capture whose pause was too long, because it soon goes on from it", () => {
  const cluster = new DiskCluster(copied(1));
  cluster.answers.set("capture", fault("conflict", "Too long", "", { maxPauseMs: 5_000 }));
  cluster.apply({ ...COPY, isScheduled: true });
  expect(hasCapture(cluster.run(1))).toBe(true);
  cluster.apply(COPY);
  expect(hasCapture(cluster.run(1))).toBe(false);
});
