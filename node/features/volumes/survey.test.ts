import { expect, test } from "vitest";
import { obstacleOf } from "../../../contract/data/volume-obstacle.ts";
import type { VolumeView } from "../../../contract/data/volumes.ts";
import type { EngineVolume } from "../../../runtime/engine.ts";
import { type Findings, surveyOf } from "./survey.ts";

const ANONYMOUS = "shop.app.1_0123456789abcdef";

function volume(name: string, stack: string | null = null): EngineVolume {
  return { name, stack, device: null };
}

function record(name: string, node = "a"): VolumeView {
  const place = { node, nodeName: node, nodeStatus: "ready" } as const;
  return {
    name,
    slot: 1,
    job: "shop",
    ...place,
    isMissing: false,
    isUsed: true,
    tasks: [],
    createdAt: "",
  };
}

/** Says for each volume of the node `a` whose it is, or else why it must stay. */
function verdicts(listed: readonly EngineVolume[], known: Partial<Findings> = {}): string[] {
  const nodes = [{ id: "a", name: "a" }];
  const lists = new Map([["a", listed]]);
  return surveyOf({ nodes, lists, records: [], users: [], ...known }).volumes.map(
    (each) => obstacleOf(each)?.message ?? `${each.name} of ${each.job}`,
  );
}

test("a volume belongs to a job by its label, its slot, or its name together with a record", () => {
  const listed = [volume("data", "blog"), volume(ANONYMOUS), volume("shop_old")];
  expect(verdicts(listed, { records: [record("data"), record("shop_old")] })).toEqual([
    "data of blog",
    `${ANONYMOUS} of shop`,
    "shop_old of shop",
  ]);
});

test("a volume that a job has only used, or that only looks like its own, is external", () => {
  expect(verdicts([volume("mine"), volume("shop_x")], { records: [record("mine")] })).toEqual([
    "The volume mine on a is external: no job has created it",
    "The volume shop_x on a is external: no job has created it",
  ]);
});

test("a job protects its anonymous volumes, and every name that its templates can give", () => {
  const users = [{ owner: "shop", volumes: [{ name: "db.{{.Task.Slot}}", isExternal: false }] }];
  const listed = [volume(ANONYMOUS), volume("db.2", "blog"), volume("dbx2", "blog")];
  expect(verdicts(listed, { users })).toEqual([
    `The volume ${ANONYMOUS} on a is in use by shop`,
    "The volume db.2 on a is in use by shop",
    "dbx2 of blog",
  ]);
});

test("the record of a volume that is gone is listed, but never that of a folder", () => {
  const records = [record("shop_{{.Task.Slot}}"), record("shop:/srv/data")];
  expect(verdicts([], { records })).toEqual(["shop_1 of shop"]);
});

test("a node is silent without an answer, or without an engine if it should have data", () => {
  const nodes = ["away", "plain", "broken"].map((id) => ({ id, name: id }));
  const lists = new Map(Object.entries({ plain: null, broken: null }));
  const records = [record("shop_data", "away"), record("shop_data", "broken")];
  expect(surveyOf({ nodes, lists, records, users: [] })).toEqual({
    volumes: [],
    silent: ["away", "broken"],
  });
});
