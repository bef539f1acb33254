import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import type { BackupTarget } from "../../../state/data/records.ts";
import { chooseBackup } from "./restore-plan.ts";
import { toForget } from "./retention.ts";
import { historyOf, type Snapshot } from "./snapshots.ts";
import { adoptedRounds, signatureOf } from "./writers.ts";

const NOW_MS = 1_000;

/** The letter of a round says who has made it, and its number says when. */
function writer(own: string, accepted: string = ""): BackupTarget {
  return {
    name: "far",
    repository: "/r",
    everyMs: null,
    keep: { last: 1, daily: 0, weekly: 0, monthly: 0 },
    lineage: { cluster: "c", ancestors: [] },
    rounds: { own: own.match(/\w+/g) ?? [], foreign: [], accepted: accepted.match(/\w+/g) ?? [] },
    createdAtMs: 0,
    roundAtMs: null,
    savedAtMs: null,
  };
}

/** Returns the state and the data of a writer's last round. */
function round(own: string, accepted?: string): readonly Snapshot[] {
  const name = own.slice(-2) || "_0";
  return (["state", "data"] as const).map((content) =>
    Object.assign(signatureOf(writer(own, accepted), content), {
      id: `${name}${content}`,
      receipt: "",
      dateMs: Number(name[1]) * 10 + Number(content === "state"),
      jobs: content === "state" ? 1 : null,
      volumes: content === "data" ? [{ name: "db", slot: 1 }] : [],
      parts: [],
      bytes: 0,
    }),
  );
}

function data(own: string): readonly Snapshot[] {
  return round(own).slice(1);
}

function repository(...rounds: readonly (string | readonly Snapshot[])[]): readonly Snapshot[] {
  return rounds
    .flatMap((each) => (typeof each === "string" ? round(each) : each))
    .toSorted((a, b) => b.dateMs - a.dateMs);
}

function roundsIn(ids: readonly string[]): string {
  return [...new Set(ids.flatMap((id) => id.slice(0, 2) || []))].toSorted().join(" ");
}

function forgotten(snapshots: readonly Snapshot[], target: BackupTarget): string {
  return roundsIn(toForget({ snapshots, remains: [] }, target, NOW_MS));
}

function restored(...call: Parameters<typeof chooseBackup>): string {
  return roundsIn(chooseBackup(...call).history.map(({ id }) => id));
}

/** The round `_0` is from an older release. The clone `b` was made after `a1`. */
const CLONED = repository("", "a1", "a1 a2", "a1 a2 a3", "a1 b4", "a1 b4 b5");

test("a server and its clone prune neither the other's snapshots nor those that they share", () => {
  expect(forgotten(CLONED, writer("a1 a2 a3"))).toBe("a2");
  expect(forgotten(CLONED, writer("a1 b4 b5"))).toBe("b4");
  expect(forgotten(repository("", "a1", "a1 a2"), writer("a1 a2"))).toBe("_0 a1");
});

test("only the cluster's own incomplete snapshots are pruned", () => {
  const remains = ["a1", "b4", undefined].map((name) => ({
    id: name ?? "_0",
    cluster: "c",
    round: name,
  }));
  expect(toForget({ snapshots: [], remains }, writer("a1"), NOW_MS)).toEqual(["a1", "_0"]);
});

test("accepted snapshots age out, push out no own one, and are safe again if the clone goes on", () => {
  expect(forgotten(CLONED, writer("a1 a2 a3", "b4 b5"))).toBe("_0 a1 a2 b4");
  const later = writer("a1 a2 a3 a6", "b4 b5");
  expect(forgotten(repository(CLONED, "a1 a2 a3 a6"), later)).toBe("_0 a1 a2 a3 b4 b5");
  expect(forgotten(repository(CLONED, "a1 a2 a3 a6", "a1 b4 b5 b7"), later)).toBe("a2 a3");
});

test("a new cluster asks which writer it should restore, and then takes only that one's", () => {
  expect(() => chooseBackup(CLONED, undefined, {})).toThrow(/--snapshot b5state.*a3state/s);
  expect(() => chooseBackup(CLONED, undefined, { atMs: 25 })).toThrow("Several writers");
  expect(restored(CLONED, undefined, { atMs: 15 })).toBe("_0 a1");
  expect(restored(CLONED, undefined, { snapshot: "b5state" })).toBe("_0 a1 b4 b5");
  expect(() => chooseBackup(CLONED, undefined, { snapshot: "b5" })).toThrow("not the id of one");
});

test("data that is newer than the last state counts, unless two writers have some", () => {
  expect(restored(repository("a1", data("a1 a2")), undefined, {})).toBe("a1 a2");
  for (const other of [round("a1 a2"), data("a1 a2")])
    expect(() => restored(repository("a1", other, data("a1 b3")), undefined, {})).toThrow(
      "Several",
    );
});

test("the cluster itself, and one that has accepted the other writer, need not choose", () => {
  expect(restored(CLONED, writer("a1 a2 a3"), {})).toBe("_0 a1 a2 a3");
  const accepted = repository(CLONED, round("a1 a2 a3 a6", "b4 b5"));
  expect(restored(accepted, undefined, {})).toBe("_0 a1 a2 a3 a6");
  expect(restored(accepted, undefined, { atMs: 55 })).toBe("_0 a1 a2 a3");
});

test("a restored cluster inherits only from the chosen writer, also when the restore is repeated", () => {
  const { except, atMs } = chooseBackup(CLONED, undefined, { snapshot: "a2state" });
  const lineage = { cluster: "heir", ancestors: [{ cluster: "c", untilMs: NOW_MS, except }] };
  expect(roundsIn(historyOf(CLONED, lineage).map(({ id }) => id))).toBe("_0 a1 a2 a3");
  const heir = { ...writer(""), lineage, restoring: { cluster: "c", atMs } };
  expect(restored(CLONED, heir, {})).toBe("_0 a1 a2");
});

/** The upload of the round `a9` was cancelled. */
function adopted(snapshots: readonly Snapshot[]): NonNullable<BackupTarget["rounds"]> {
  const rows = [...snapshots.map((each) => each.round), "a9"].map((name) => ({
    id: "",
    cluster: "c",
    round: name,
  }));
  return present(adoptedRounds({ snapshots, rows }, "c"), "it has rounds");
}

test("a target that is added again knows its rounds, unless there were two writers", () => {
  expect(adopted(repository("a1", "a1 b2", round("a1 a3", "b2")))).toEqual({
    own: ["a3", "a1", "a9"],
    foreign: [],
    accepted: ["b2"],
  });
  expect(adopted(CLONED).foreign).toEqual(["b5", "b4", "a3", "a2"]);
});

test.for(["a5 a3", "a5 a3 a4", "a5 a4 a3", "a3 a5 a4"])(
  "the data of the last of the rounds %s stays, though the date has jumped back",
  (own) => {
    const snapshots = own
      .split(" ")
      .flatMap((_, at, all) => round(all.slice(0, at + 1).join(" ")))
      .toSorted((a, b) => b.dateMs - a.dateMs);
    const ids = toForget({ snapshots, remains: [] }, writer(own), NOW_MS);
    expect(ids).not.toContain(`${own.slice(-2)}data`);
  },
);
