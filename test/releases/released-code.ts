import { registerHooks } from "node:module";
import { join } from "node:path";
import { mock } from "node:test";
import { pathToFileURL } from "node:url";
import * as fc from "fast-check";
import { assert, present } from "../../lib/assert.ts";
import type { DiskImage } from "../../node/core/ports/disk.ts";
import { NO_WRITE } from "../../node/core/ports/disk.ts";
import type * as Wire from "../../node/network/wire.ts";
import type * as DataDirs from "../../node/storage/data-dir.ts";
import type * as Disks from "../../node/storage/disk.ts";
import type * as Transfers from "../../node/storage/snapshot-transfer.ts";
import type * as States from "../../state/cluster.ts";
import type * as Snapshots from "../../state/snapshot/snapshot.ts";
import type * as Clusters from "../fixtures/cluster.ts";
import type * as Messages from "../fixtures/messages.ts";
import { OVERLAY_ON } from "../fixtures/overlay-facts.ts";
import type * as Randoms from "../fixtures/random-cluster.ts";
import type * as Calm from "../sim/calm.ts";
import type * as Logs from "../sim/log-history.ts";
import type { SimOptions } from "../sim/options.ts";
import type * as Worlds from "../sim/world.ts";
import { type Content, type History, recordsOf } from "./recorded.ts";

/** Calls the modules of a released build, so that everything recorded comes from that build. */

// The test fixtures of a release need two packages that are not installed with it.
registerHooks({
  resolve: (name, context, next) =>
    next(name, ["fast-check", "vitest"].includes(name) ? { parentURL: import.meta.url } : context),
});

const SNAPSHOTS_PER_HISTORY = 4;
const FORMAT_1_PATHS: Readonly<Record<string, string>> = {
  "state/snapshot/snapshot.ts": "state/snapshot.ts",
  "node/storage/data-dir.ts": "node/data-dir.ts",
  "node/storage/disk.ts": "node/disk.ts",
};

export class ReleasedCode {
  readonly #build: string;
  readonly #isFormat1: boolean;

  constructor(build: string, format: number) {
    this.#build = build;
    this.#isFormat1 = format === 1;
  }

  #load<Module>(path: string): Promise<Module> {
    const then = (this.#isFormat1 ? FORMAT_1_PATHS[path] : undefined) ?? path;
    return import(pathToFileURL(join(this.#build, then)).href);
  }

  async tables(): Promise<string[]> {
    const { ClusterState } = await this.#load<typeof States>("state/cluster.ts");
    if (!this.#isFormat1) return new ClusterState().freeze().sections.map(({ name }) => name);
    const { SECTIONS } = await this.#load<{ SECTIONS: object }>("state/snapshot-sections.ts");
    return Object.keys(SECTIONS);
  }

  async #history(
    entries: History["entries"],
    start: States.ClusterState | null = null,
  ): Promise<[History, States.ClusterState]> {
    const { ClusterState, decodeEnvelope } = await this.#load<typeof States>("state/cluster.ts");
    const { snapshotChunks } = await this.#load<typeof Snapshots>("state/snapshot/snapshot.ts");
    const state = start ?? new ClusterState();
    const gap = Math.ceil(entries.length / SNAPSHOTS_PER_HISTORY);
    const snapshots = entries.flatMap(([index, text], at) => {
      state.apply(index, decodeEnvelope(Buffer.from(text)));
      if ((entries.length - 1 - at) % gap !== 0) return [];
      const chunks = [...snapshotChunks(state.freeze())].map((each) =>
        Buffer.from(each).toString(),
      );
      return { index, hash: state.hash(), chunks };
    });
    return [{ entries, snapshots }, state];
  }

  /**
   * Reads a data folder. Its history is null if a snapshot has replaced the log's start. With
   * `compacts`, the folder then gets a snapshot. That needs the whole log of a single voter.
   */
  async readFolder(path: string, compacts: boolean): Promise<[Content, History | null]> {
    const { openDataDir } = await this.#load<typeof DataDirs>("node/storage/data-dir.ts");
    const { openDisk } = await this.#load<typeof Disks>("node/storage/disk.ts");
    const { disk, image } = await openDisk(await openDataDir(path, "0"));
    const { snapshot } = image;
    const start =
      snapshot &&
      (await this.#load<typeof Transfers>("node/storage/snapshot-transfer.ts")).readState(
        disk,
        snapshot,
      );
    const later = image.entries.filter(({ index }) => index > (snapshot?.index ?? 0));
    const [history, state] = await this.#history(commandsIn(later), await start);
    if (compacts) await this.#compact(disk, image, history);
    await disk.close();
    const { identity, worker } = image;
    return [
      { identity, worker, hash: state.hash(), records: recordsOf(state) },
      snapshot ? null : history,
    ];
  }

  async #compact(disk: Disks.OpenDisk["disk"], image: DiskImage, history: History): Promise<void> {
    const { index, chunks } = present(history.snapshots.at(-2), "the log has several states");
    const base = { index, term: present(image.entries[index - 1], "the log is whole").term };
    const membership = { voters: [1], outgoing: [], learners: [], learnersNext: [] };
    const compaction = { meta: { ...base, membership }, base, dropLog: false };
    await disk.saveSnapshot(
      compaction.meta,
      chunks.map((chunk) => Buffer.from(chunk)),
    );
    await disk.write({ ...NO_WRITE, [this.#isFormat1 ? "cut" : "compaction"]: compaction });
  }

  async featureLevel(): Promise<number> {
    if (this.#isFormat1) return 1;
    return (await this.#load<{ FEATURE_LEVEL: number }>("state/feature-level.ts")).FEATURE_LEVEL;
  }

  /** The log of a cluster at the release's own feature level, to which random things happen. */
  async randomHistory(seed: number): Promise<History> {
    const fixtures = await this.#load<typeof Clusters>("test/fixtures/cluster.ts");
    const { action, perform } = await this.#load<typeof Randoms>("test/fixtures/random-cluster.ts");
    const featureLevel = await this.featureLevel();
    const cluster = new (class extends fixtures.TestCluster {
      override admitWith(name: string, changes: object): void {
        super.admitWith(name, { ...changes, featureLevel });
      }
    })();
    cluster.apply({ kind: "cluster-init", ...FOUNDED, featureLevel });
    if (!this.#isFormat1 && seed % 2 === 0) useOverlay(cluster, fixtures);
    else cluster.admit("a", "b", "c");
    if (featureLevel >= 3 && seed % 3 === 0) useBackups(cluster);
    const plans: Parameters<typeof perform>[2] = [];
    for (const [at, step] of (await fc.sample(action, { seed, numRuns: 120 })).entries()) {
      if (at % 30 === 10) loseNode(cluster, seed);
      if (at % 30 === 14) cluster.liveness("a", "ready", [...cluster.state.tasks.keys()]);
      perform(cluster, step, plans);
    }
    const spec = { name: "restored", services: [fixtures.serviceSpec("web")] };
    cluster.apply({ kind: "job-restore", spec, stopped: ["web"], version: 7, origin: null });
    cluster.apply({ kind: "join-secret-put", joinSecret: "B".repeat(43) });
    const [node] = cluster.state.nodes.keys();
    if (node !== undefined) cluster.apply({ kind: "cluster-recover", ...FOUNDED, node });
    const [history] = await this.#history(
      cluster.log.map((each, i) => [i + 1, JSON.stringify(each)]),
    );
    return history;
  }

  /** The log of a run of the release's simulator, in which only `options` are not calm. */
  async simulatedHistory(options: Partial<SimOptions>): Promise<History> {
    const { CALM } = await this.#load<typeof Calm>("test/sim/calm.ts");
    const { LogHistory } = await this.#load<typeof Logs>("test/sim/log-history.ts");
    const { SimWorld } = await this.#load<typeof Worlds>("test/sim/world.ts");
    // A run does not return its log, so take it from the checker that replays it.
    const replays = mock.method(LogHistory.prototype, "committed").mock;
    const run = { seed: 1, nodes: 3, safetyMs: 15_000, requestEveryMs: 500, ...options };
    const featureLevel = await this.featureLevel();
    // The simulator of 0.4.0 also asks for the level of its nodes.
    const levels = { featureLevel, newestLevel: featureLevel };
    new SimWorld({ ...CALM, ...run, ...levels }, null).run();
    const log = replays.calls[0]?.this;
    replays.restore();
    assert(log instanceof LogHistory, "every run replays its log");
    const [history] = await this.#history(commandsIn([...log.committed(log.lastCommitted)]));
    return history;
  }

  /** A few frames of every kind of message. Nodes of format 1 never talk to later ones. */
  async messages(): Promise<Record<string, string[]>> {
    if (this.#isFormat1) return {};
    const { JSON_KINDS, RAFT } = await this.#load<typeof Messages>("test/fixtures/messages.ts");
    const wire = await this.#load<typeof Wire>("node/network/wire.ts");
    const envelope = {
      kind: "raft",
      clusterId: FOUNDED.clusterId,
      disk: { start: 5, write: 7 },
    } as const;
    const frames: Record<string, string[]> = {};
    const plain = await Array.fromAsync(Object.values(JSON_KINDS), (any) =>
      some<Parameters<typeof wire.encodeMessage>[0]>(any),
    );
    const raft = await Array.fromAsync(Object.values(RAFT), some);
    for (const message of [
      ...plain.flat(),
      ...raft.flat().map((each) => ({ ...envelope, message: each })),
    ]) {
      // Decoding puts the fields into the order of the schema.
      const decoded = present(wire.decodeMessage(wire.encodeMessage(message)), "it is valid");
      const kind = message.kind === "raft" ? `raft ${message.message.kind}` : message.kind;
      (frames[kind] ??= []).push(Buffer.from(wire.encodeMessage(decoded)).toString("base64"));
    }
    return frames;
  }
}

function commandsIn(entries: DiskImage["entries"]): History["entries"] {
  return entries
    .filter(({ kind, data }) => kind === "normal" && data.length > 0)
    .map(({ index, data }) => [index, Buffer.from(data).toString()]);
}

function some<T>(any: fc.Arbitrary<T>): Promise<T[]> {
  return fc.sample(any, { seed: 1, numRuns: 12 });
}

const FOUNDED = {
  clusterId: "a".repeat(16),
  joinSecret: "A".repeat(43),
  overlayRange: "10.192.0.0/11",
  featureLevel: 1,
};

/** Random actions alone rarely lose a node that has running tasks. */
function loseNode(cluster: Clusters.TestCluster, variant: number): void {
  cluster.admit("a", "b", "c");
  cluster.pass();
  cluster.work();
  cluster.liveness("a", "down");
  cluster.now += 60_000;
  if (variant % 3 > 0) cluster.pass();
  if (variant % 3 > 1) cluster.work();
}

/** Fills what real nodes fill only with restic. */
function useBackups(cluster: Clusters.TestCluster): void {
  const keep = { last: 1, daily: 7, weekly: 0, monthly: 0 };
  const target = { name: "far", repository: "/backups", everyMs: 3_600_000, keep };
  cluster.apply({ kind: "backup-target-put", target, sealed: "A".repeat(80) });
  cluster.apply({ kind: "backup-round", target: "far", isScheduled: false });
}

/** Fills what real nodes fill only as root and with a registry. */
function useOverlay(cluster: Clusters.TestCluster, { jobPut, serviceSpec }: typeof Clusters): void {
  for (const name of ["a", "b", "c"]) cluster.admitWith(name, { overlay: OVERLAY_ON });
  const network = { name: "edge", isAttachable: true, labels: { a: "b" } } as const;
  cluster.apply({ kind: "network-create", network });
  const pin = { digest: `sha256:${"1".repeat(64)}`, id: null };
  const images = [{ service: "web", source: "registry", pin } as const];
  cluster.apply({ ...jobPut("pinned", serviceSpec("web")), images });
  // A removed service leaves its address behind.
  for (const names of [["web", "gone"], ["web"]])
    cluster.put("shrunk", ...names.map((name) => serviceSpec(name)));
}
