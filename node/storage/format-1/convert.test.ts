import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { EMPTY_MEMBERSHIP } from "../../../consensus/membership.ts";
import { present } from "../../../lib/assert.ts";
import { type ClusterState, decodeEnvelope } from "../../../state/cluster.ts";
import { SnapshotDecoder, snapshotChunks } from "../../../state/snapshot/snapshot.ts";
import { type History, recorded, recordsOf } from "../../../test/releases/recorded.ts";
import { EMPTY_DISK } from "../../core/ports/disk.ts";
import { type Converted, convertBackup, convertLog } from "./convert.ts";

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
  return convertLog(image, from?.chunks ?? []);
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

test("a restored service does not wait for a node of the old cluster", () => {
  expect(convertBackup(REAL.snapshots.at(-1)?.chunks ?? []).volumes.size).toBe(0);
});

test("a service with a value that is no longer allowed is named", () => {
  const entries = REAL.entries.map(
    ([index, text]) => [index, text.replaceAll('"workingDir":null', '"workingDir":"a"')] as const,
  );
  expect(() => convert({ entries }, null, Infinity, Infinity)).toThrow(/shop\.web: workingDir/);
});
