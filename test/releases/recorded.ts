import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { present } from "../../lib/assert.ts";
import type { Identity } from "../../node/core/ports/disk.ts";
import type { WorkerCheckpoint } from "../../runtime/worker/checkpoint.ts";
import type { ClusterState } from "../../state/cluster.ts";

/** The fixtures that released builds have written, in one folder for each release. */

export interface Release {
  readonly commit: string;
  readonly version: string;
  readonly level: number;
  readonly format: number;
}

/** The oldest comes first. */
export const RELEASES: readonly Release[] = [
  { commit: "2bb5158", version: "0.1.0", level: 1, format: 1 },
  { commit: "42d1f2c", version: "0.1.0", level: 1, format: 2 },
  { commit: "75d1a11", version: "0.2.0", level: 2, format: 3 },
  { commit: "7ce84b8", version: "0.2.0", level: 3, format: 4 },
  { commit: "7169a39", version: "0.4.0", level: 4, format: 5 },
];

export const PASSPHRASE = "the passphrase of the backup";
export const SECRET = "the content of the secret";

/** A log, and what the release made of it. */
export interface History {
  readonly entries: readonly (readonly [index: number, text: string])[];
  /** The states at several points. The last one is the state after all entries. */
  readonly snapshots: readonly {
    readonly index: number;
    readonly hash: string;
    readonly chunks: readonly string[];
  }[];
}

/** What a data folder holds if its whole log is applied, as the release has read it. */
export interface Content {
  readonly identity: Identity | null;
  readonly worker: WorkerCheckpoint | null;
  readonly hash: string;
  readonly records: ReturnType<typeof recordsOf>;
}

export interface Recorded {
  /** Only tells data format 1 from the later ones. `releaseOf` has the exact one. */
  readonly format: number;
  /** The names of all tables that the release has. */
  readonly tables: readonly string[];
  /** By the path of the data folder in the archive. */
  readonly folders: Readonly<Record<string, Content>>;
  readonly histories: readonly History[];
  /** Frames in base64, by the kind of their message. Empty for format 1. */
  readonly messages: Readonly<Record<string, readonly string[]>>;
}

/** The parts of a state that every release has. */
export function recordsOf(state: ClusterState): Readonly<Record<string, unknown>> {
  const { clusterId, joinSecret, featureLevel } = state;
  const [nodes, jobs, configs, tasks] = [state.nodes, state.jobs, state.configs, state.tasks].map(
    (table) => [...table.values()],
  );
  // Format 1 has another name for one field.
  const text = JSON.stringify({ clusterId, joinSecret, featureLevel, nodes, jobs, configs, tasks });
  return JSON.parse(text.replaceAll('"returnedIndex":', '"reinstatedIndex":'));
}

export function releasePath(commit: string, file: string): string {
  return join(import.meta.dirname, commit, file);
}

/** The commits of all releases, the oldest first. */
export function releases(): string[] {
  return RELEASES.map(({ commit }) => commit);
}

/** The commit of the newest release. */
export function lastRelease(): string {
  return present(releases().at(-1), "there is a release");
}

export function releaseOf(commit: string): Release {
  const release = RELEASES.find((each) => each.commit === commit);
  return present(release, `${commit} is listed in test/releases/recorded.ts`);
}

export function recorded(commit: string): Recorded {
  return JSON.parse(gunzipSync(readFileSync(releasePath(commit, "data.json.gz"))).toString());
}

/**
 * More logs, which reach what random actions and real nodes do not. Each comes from the test or the
 * simulation that `source` names. Its hashes and snapshots are those that this release computed.
 */
export function chosenLogs(commit: string): readonly (History & { readonly source: string })[] {
  const path = releasePath(commit, "logs.json.gz");
  return existsSync(path) ? JSON.parse(gunzipSync(readFileSync(path)).toString()) : [];
}

/** Unpacks the data folders of a release into an existing folder. */
export function unpackFolders(commit: string, into: string): void {
  const archive = releasePath(commit, "folders.tar.gz");
  execFileSync("tar", ["--extract", "--no-same-owner", "--file", archive, "--directory", into]);
}
