import { globSync, readFileSync } from "node:fs";
import { dirname } from "node:path";
import { Readable } from "node:stream";
import { describe, expect, test } from "vitest";
import { readBackup } from "../../cli/backup/file.ts";
import { keyFrom } from "../../cli/backup/passphrase.ts";
import { present } from "../../lib/assert.ts";
import { DATA_FORMAT, dataFormatAt } from "../../lib/data-format.ts";
import { decodeMessage, encodeMessage } from "../../node/network/wire.ts";
import { releaseNumber } from "../../runtime/installation.ts";
import { open } from "../../runtime/local/sealing.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { ClusterState, decodeEnvelope } from "../../state/cluster.ts";
import { SnapshotDecoder, snapshotChunks } from "../../state/snapshot/snapshot.ts";
import {
  chosenLogs,
  type History,
  lastRelease,
  PASSPHRASE,
  recorded,
  recordsOf,
  releasePath,
  RELEASES,
  releases,
  SECRET,
} from "./recorded.ts";

const ALL = releases().map((commit) => {
  const { histories, ...rest } = recorded(commit);
  return { commit, ...rest, histories: [...histories, ...chosenLogs(commit)] };
});

function chunksOf(state: ClusterState): string[] {
  return [...snapshotChunks(state.freeze())].map((chunk) => Buffer.from(chunk).toString());
}

function decoded({ chunks }: History["snapshots"][number]): ClusterState {
  const decoder = new SnapshotDecoder();
  for (const chunk of chunks) decoder.add(Buffer.from(chunk));
  return decoder.finish();
}

function backupOf(
  commit: string,
  edit = (text: string) => text,
  file = "backup.jsonl",
): ReturnType<typeof readBackup> {
  const lines = edit(readFileSync(releasePath(commit, file), "utf8")).trimEnd();
  return readBackup(Readable.from(lines.split("\n")), commit, () => Promise.resolve());
}

test("all releases have fixtures and a drill", () => {
  const folders = globSync("*/data.json.gz", { cwd: import.meta.dirname }).map(dirname);
  expect(folders.toSorted()).toEqual(releases().toSorted());
  const drills = globSync("../drills/release-*.test.ts", { cwd: import.meta.dirname });
  expect(releases().filter((commit) => !drills.some((file) => file.includes(commit)))).toEqual([]);
});

test("each feature level has a version and a data format of its own", () => {
  const today = { version: releaseNumber(), level: FEATURE_LEVEL, format: DATA_FORMAT };
  const builds = [...RELEASES, { commit: "this build", ...today }];
  const reused = builds.filter(({ version, level }) =>
    builds.some(
      (older) =>
        older.level < level && older.version.localeCompare(version, "en", { numeric: true }) >= 0,
    ),
  );
  // A release cannot be renamed.
  expect(reused.map(({ commit }) => commit)).toEqual(["7ce84b8"]);
  expect(dataFormatAt(FEATURE_LEVEL)).toBeGreaterThan(dataFormatAt(FEATURE_LEVEL - 1));
});

test("this build has opened a feature level that no release has", () => {
  expect(RELEASES.filter(({ level }) => level >= FEATURE_LEVEL)).toEqual([]);
});

describe.each(ALL)("release $commit", ({ commit, tables, histories, folders }) => {
  test("has rows of every table in its snapshots", () => {
    const chunks = histories.flatMap(({ snapshots }) => snapshots.flatMap((each) => each.chunks));
    const isEmpty = (name: string): boolean =>
      !chunks.some((chunk) => chunk.startsWith(`{"section":"${name}"`));
    expect(tables).toContain("tasks");
    expect(tables.filter(isEmpty)).toEqual([]);
  });

  test("made a backup that opens with all its jobs and configs", async () => {
    const { state } = await backupOf(commit);
    const { records } = present(folders["one/n1"], "the backup is from the single node");
    expect(recordsOf(state)).toMatchObject({ jobs: records["jobs"], configs: records["configs"] });
    expect(state.jobs.get("shop")).toMatchObject({ version: 2, stopped: ["idle"] });
  });

  test("made a backup that is refused if it was changed", async () => {
    const changed = backupOf(commit, (text) => text.replace('"version":2', '"version":3'));
    await expect(changed).rejects.toMatchObject({ fault: { code: "data-damaged" } });
  });
});

// The tests in node/storage/format-1/ read the logs and snapshots of format 1.
describe.each(ALL.filter(({ format }) => format > 1))("like $commit, today's build", (release) => {
  const { commit, histories, messages } = release;

  test("gets the same hashes and snapshots from a log, from each of its snapshots on", () => {
    for (const { entries, snapshots } of histories) {
      for (const state of [new ClusterState(), ...snapshots.map(decoded)]) {
        for (const { index, hash, chunks } of snapshots) {
          if (index < state.lastIndex) continue;
          for (const [at, text] of entries)
            if (at > state.lastIndex && at <= index)
              state.apply(at, decodeEnvelope(Buffer.from(text)));
          expect(chunksOf(state)).toEqual(chunks);
          expect(state.hash()).toBe(hash);
        }
      }
    }
  });

  // Nodes of earlier releases never share a cluster with this build.
  test.each(commit === lastRelease() ? Object.entries(messages) : [])(
    "reads and writes the message %s",
    (_, frames) => {
      for (const frame of frames) {
        const message = decodeMessage(new Uint8Array(Buffer.from(frame, "base64")));
        expect(message && Buffer.from(encodeMessage(message)).toString("base64")).toBe(frame);
      }
    },
  );

  test("opens the secrets and logins of a backup with its passphrase", async () => {
    const { head, state } = await backupOf(commit);
    const key = Buffer.from(keyFrom(PASSPHRASE, head.secretsSalt ?? ""), "base64url");
    const receiverAddress = expect.stringContaining("http://127.");
    const contents = [...state.secrets].map(([name, { data }]) => open(key, name, data));
    expect(contents.map((content) => Buffer.from(content).toString())).toEqual([
      SECRET,
      expect.stringContaining(SECRET),
      ...(release.format > 3 ? [receiverAddress] : []),
      ...(release.format > 4 ? [`anna:${SECRET}`] : []),
    ]);
  });
});

test("a backup that 7ce84b8 wrote for the CLI of data format 1 has all that its plain one has", async () => {
  const found = await backupOf("7ce84b8", undefined, "backup-wrapped.jsonl");
  const { head, state } = await backupOf("7ce84b8");
  expect([found.head, chunksOf(found.state)]).toEqual([head, chunksOf(state)]);
});
