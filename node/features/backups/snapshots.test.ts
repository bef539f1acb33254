import { expect, test } from "vitest";
import { idOf } from "../../../test/fixtures/cluster.ts";
import { expired } from "./retention.ts";
import { chooseState, historyOf, type Snapshot } from "./snapshots.ts";

const DAY_MS = 86_400_000;
const ONE = { last: 1, daily: 0, weekly: 0, monthly: 0 };

/** `content` is the number of jobs in a state, or the names of volumes. */
function made(cluster: string, day: number, content: number | readonly string[]): Snapshot {
  const [jobs, names] = typeof content === "number" ? [content, []] : [null, content];
  const ancestors = cluster === "heir" ? [{ cluster: "old", untilMs: 10 * DAY_MS }] : [];
  const volumes = names.map((name) => ({ name, slot: 1 }));
  return {
    id: `${cluster} ${day}`,
    receipt: "",
    cluster,
    ancestors,
    dateMs: day * DAY_MS,
    jobs,
    volumes,
    parts: [],
    bytes: 0,
  };
}

function ids(snapshots: readonly Snapshot[]): readonly string[] {
  return snapshots.map(({ id }) => id);
}

test("the last snapshot of each day, week and month stays", () => {
  // Day 66 is a Sunday, and day 58 is the last of February.
  const all = Array.from({ length: 140 }, (_, i) => made("a", 70.5 - i / 2, ["db"]));
  const gone = expired(all, "a", { last: 2, daily: 2, weekly: 2, monthly: 3 });
  expect(ids(all.filter((each) => !gone.includes(each)))).toEqual(
    [70.5, 70, 69.5, 66.5, 58.5, 30.5].map((day) => `a ${day}`),
  );
});

test("the last snapshot of a volume stays, and so do those of other clusters", () => {
  const all = [
    made("a", 9, ["db"]),
    made("a", 8, ["db"]),
    made("a", 3, ["db", "files"]),
    made("b", 2, ["db"]),
    made("b", 1, ["db"]),
  ];
  expect(ids(expired(all, "a", ONE))).toEqual(["a 8"]);
});

test("backups between the rounds push out only each other", () => {
  const extra = (day: number, content: number | readonly string[]): Snapshot =>
    Object.assign(made("a", day, content), { isExtra: true as const });
  const all = [extra(1.8, 1), extra(1.7, ["db"]), extra(1.6, 1), extra(1.5, ["db"])];
  all.push(made("a", 1.2, 1), made("a", 1.1, ["db"]));
  expect(ids(expired(all, "a", { ...ONE, daily: 7 }))).toEqual(["a 1.6", "a 1.5"]);
});

test("an emptied cluster keeps its last state with jobs, and the data of that time", () => {
  const all = [
    made("a", 9, 0),
    made("a", 8, 0),
    made("a", 7, ["db"]),
    made("a", 3, 1),
    made("a", 2, ["db"]),
  ];
  expect(ids(expired(all, "a", ONE))).toEqual(["a 8"]);
});

test("an empty cluster never has the newest backup", () => {
  expect(chooseState([made("new", 9, 0), made("old", 5, 2)], {}).id).toBe("old 5");
});

test("a restored cluster continues the backups of the old one", () => {
  const all = [made("heir", 11, 2), made("old", 9, 2), made("old", 8, 2)];
  expect(chooseState(all, {}).id).toBe("heir 11");
  expect(chooseState(all, { atMs: 9 * DAY_MS }).id).toBe("old 9");
  expect(() => chooseState(all, { atMs: DAY_MS })).toThrow("that is so old");
});

test("the user must choose if the old cluster has lived on after a trial restore", () => {
  const heir = made("heir", 13, 2);
  const all = [heir, made("old", 12, 2), made("old", 9, 2)];
  expect(() => chooseState(all, {})).toThrow("several clusters");
  expect(chooseState(all, { cluster: "ol" }).id).toBe("old 12");
  expect(ids(historyOf(all, heir))).toEqual(["heir 13", "old 9"]);
});

test("a volume that has started empty keeps the last snapshot of its lost data", () => {
  const all = [4, 3, 2, 1].map((day) =>
    Object.assign(made("a", day, []), {
      volumes: [{ name: "db", slot: 1, sinceMs: day > 2 ? 2 : 1 }],
    }),
  );
  expect(expired(all, "a", ONE)).toEqual([all[1], all[3]]);
});

/** Newest first. A digit is the life. `+` has worked, `~` run, `-` failed, and `?` is unknown. */
test.each([
  ["1- 1- 1- 1- 1+ 1+", [0, 1, 2, 4]],
  ["1- 1- 1- 1~ 1~ 1+", [0, 1, 2, 3, 5]],
  ["1+ 1- 1- 1- 1+", [0, 1, 2]],
  ["1- 1- 1- 1? 1?", [0, 1, 2]],
  ["2+ 2+ 2+ 2+ 1+ 1+", [0, 1, 2, 4]],
  ["2+ 2+ 2+ 1- 1- 1+ 1+", [0, 1, 2, 3, 5]],
  ["6- 5- 4- 3- 2- 1+", [0, 1, 2, 3, 5]],
])("of the backups %s on one day, the last good one stays", (text, kept) => {
  const all = text.split(" ").map(([life, mark], at) =>
    Object.assign(made("a", 1.9 - at / 100, []), {
      volumes: [{ name: "db", slot: 1, sinceMs: Number(life) }],
      provenance:
        mark === "?"
          ? undefined
          : {
              parentMs: null,
              writer: idOf("a"),
              version: 1,
              hasWorked: mark === "+",
              ...(mark === "~" && { hasRun: true }),
            },
    }),
  );
  const gone = expired(all, "a", { last: 3, daily: 7, weekly: 4, monthly: 6 });
  expect(all.flatMap((each, at) => (gone.includes(each) ? [] : at))).toEqual(kept);
});
