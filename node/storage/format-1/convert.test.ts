import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { EMPTY_MEMBERSHIP } from "../../../consensus/membership.ts";
import { present } from "../../../lib/assert.ts";
import { type ClusterState, decodeEnvelope } from "../../../state/cluster.ts";
import { SnapshotDecoder, snapshotChunks } from "../../../state/snapshot/snapshot.ts";
import { type History, recorded, recordsOf } from "../../../test/releases/recorded.ts";
import { convertBackup } from "../../../runtime/format-1/convert.ts";
import { EMPTY_DISK } from "../../core/ports/disk.ts";
import { type Converted, convertLog } from "./convert.ts";
import { entryShape } from "../../../runtime/format-1/shapes.ts";

const { histories, folders } = recorded("2bb5158");
/** The log that real nodes wrote. */
const REAL = present(histories.at(-1), "the release has histories");

type Snapshot = History["snapshots"][number];

/** Converts the log of a node that has this snapshot, and knows of entries up to `last`. */
function convert(
  { entries }: Pick<History, "entries">,
  from: Snapshot | null,
  commit: number,
  last: number,
): Converted {
  const image = {
    ...EMPTY_DISK,
    hardState: { term: 1, vote: 0, commit },
    snapshot: from && { index: from.index, term: 1, membership: EMPTY_MEMBERSHIP },
    entries: entries
      .filter(([index]) => index <= last)
      .map(([index, text]) => ({
        index,
        term: 1,
        kind: "normal" as const,
        data: Buffer.from(text),
      })),
  };
  return convertLog(image, from?.chunks.map((chunk) => Buffer.from(chunk)) ?? []);
}

function textOf(state: ClusterState): string {
  return Buffer.concat([...snapshotChunks(state.freeze())]).toString();
}

/** The state of a node that starts from the snapshot of `own`, and gets the entries of `leader`. */
function follow(own: Converted, leader: Converted): ClusterState {
  const decoder = new SnapshotDecoder();
  for (const chunk of snapshotChunks(own.state.freeze())) decoder.add(chunk);
  const state = decoder.finish();
  for (const { index, data } of leader.write.entries)
    if (index > state.lastIndex) state.apply(index, decodeEnvelope(data));
  return state;
}

test("the old rules lead from each snapshot of the release to each later one", () => {
  for (const history of histories) {
    for (const to of history.snapshots) {
      const wanted = textOf(convert(history, to, to.index, to.index).state);
      for (const from of [null, ...history.snapshots.filter(({ index }) => index < to.index)])
        expect(textOf(convert(history, from, to.index, to.index).state)).toBe(wanted);
    }
  }
});

test("nodes with other snapshots, commit indexes and log ends agree on entries and state", () => {
  for (const history of histories) {
    const [first, second, third] = history.snapshots;
    const end = present(third, "a history has four snapshots").index;
    const leader = convert(history, null, end - 8, end);
    const wanted = textOf(convert(history, third ?? null, end, end).state);
    for (const [from, commit, last] of [
      [first, end - 8, end - 6],
      [second, end - 5, end + 4],
      [first, end - 1, end],
    ] as const) {
      const follower = convert(history, from ?? null, commit, last);
      // Raft takes entries with the same index and term for the same entry.
      const shared = ({ index }: { index: number }): boolean =>
        index > commit && index <= Math.min(last, end);
      expect(follower.write.entries.filter(shared)).toEqual(leader.write.entries.filter(shared));
      // Whatever the follower's log has after `end` was never committed, and leaves no trace.
      expect(textOf(follow(follower, leader))).toBe(wanted);
    }
  }
});

test("a log of which nothing is known to be committed gives the whole state", () => {
  const converted = convert(REAL, null, 0, Infinity);
  expect(converted.write.compaction).toBeNull();
  const state = follow(converted, converted);
  expect(recordsOf(state)).toMatchObject(present(folders["three/n1"], "it is its log").records);
  const db = state.tasksOfSlot("shop", "db", 1).at(-1);
  expect([...state.volumes.values()]).toMatchObject([{ name: "shop_data", node: db?.node }]);
  expect(state.versionsOf("shop")).toMatchObject([{ version: 2 }]);
});

test("the conversion never changes, because other nodes may have used an earlier release", () => {
  const hashes = histories.map((each) => convert(each, null, Infinity, Infinity).state.hash());
  expect(
    createHash("sha256").update(hashes.join()).digest("hex").slice(0, 16),
  ).toMatchInlineSnapshot(`"5d9ec017ccab58a6"`);
});

test("a backup says where the volumes were", () => {
  const { volumes } = convertBackup(REAL.snapshots.at(-1)?.chunks ?? []);
  expect([...volumes.values()]).toMatchObject([{ name: "shop_data" }]);
});

/** The real log, in which `shop.web` has these fields in the first `versions` of the job. */
function withWeb(fields: object, versions: number): Pick<History, "entries"> {
  let seen = 0;
  const entries = REAL.entries.map(([index, text]) => {
    const envelope = text === "" ? null : entryShape.parse(JSON.parse(text));
    const spec = envelope?.command.kind === "job-put" ? envelope.command.spec : null;
    if (spec?.name !== "shop" || seen++ >= versions) return [index, text] as const;
    Object.assign(
      present(
        spec.services.find(({ name }) => name === "web"),
        "it has web",
      ),
      fields,
    );
    return [index, JSON.stringify(envelope)] as const;
  });
  return { entries };
}

function oldWeb(history: Pick<History, "entries">): object {
  const tasks = [...convert(history, null, Infinity, Infinity).state.tasks.values()];
  const task = tasks.find(({ service, version }) => service === "web" && version === 1);
  return present(task, "a task of the first version is left").spec;
}

const ZONE = { attribute: "node.labels.zone", operator: "!=", value: "" };
const ROOT = { kind: "tmpfs", target: "/", sizeMib: null };

test.each([
  [{ image: "MyApp:1", driver: null }, { image: "unknown" }],
  [{ workingDir: "a" }, { workingDir: null }],
  [{ volumes: [ROOT] }, { volumes: [] }],
  [{ constraints: [{ ...ZONE, attribute: "node.labels.a:b" }] }, { constraints: [] }],
])("the tasks of a corrected job lose only the field %j", (fields, wanted) => {
  expect(oldWeb(withWeb(fields, 1))).toEqual({ ...oldWeb(REAL), ...fields, ...wanted });
});

test.each([
  [{ stopGraceMs: 172_800_000 }, { stopGraceMs: 86_400_000 }],
  [
    {
      limits: { cpuMilli: 100, memoryMib: 4 },
      reservations: { cpuMilli: 200, memoryMib: 0, diskMib: 0 },
    },
    { limits: { cpuMilli: 100, memoryMib: 6 }, reservations: { cpuMilli: 100 } },
  ],
  [{ constraints: [ZONE] }, { constraints: [{ operator: "not in", value: "," }] }],
])("a present service with %j gets the nearest allowed value", (fields, wanted) => {
  const history = withWeb(fields, Infinity);
  const { state, changes } = convert(history, null, Infinity, Infinity);
  const services = state.jobs.get("shop")?.spec.services;
  expect(services?.find(({ name }) => name === "web")).toMatchObject(wanted);
  expect(changes).toEqual(
    Object.keys(wanted).map((field) => expect.stringContaining(`shop.web: changed ${field}`)),
  );
  const patches = convert(history, null, 0, Infinity);
  expect(textOf(follow(patches, patches))).toBe(textOf(state));
});

test("a node may have described itself with any text", () => {
  const entries = REAL.entries.map(
    ([index, text]) => [index, text.replaceAll('"north"', String.raw`"a\tb"`)] as const,
  );
  const [node] = convert({ entries }, null, Infinity, Infinity).state.nodes.values();
  expect(node?.datacenter).toBe("a b");
});

test("a service with a value that is no longer allowed is named", () => {
  const entries = REAL.entries.map(
    ([index, text]) => [index, text.replaceAll('"workingDir":null', '"workingDir":"a"')] as const,
  );
  expect(() => convert({ entries }, null, Infinity, Infinity)).toThrow(/shop\.web: workingDir/);
});
