import { randomInt } from "node:crypto";
import { hostname } from "node:os";
import { join } from "node:path";
import { type Fault, messageOf } from "../lib/errors.ts";
import { ClusterState } from "../state/cluster.ts";
import { epochMs } from "../runtime/clock.ts";
import { WatchdogClient } from "../runtime/lease-watchdog/client.ts";
import { type EngineChoice, type Engines, findEngines, runtimeFolder } from "../runtime/engines.ts";
import { FileStore } from "../runtime/file-store.ts";
import type { Owner } from "../runtime/owner.ts";
import type { Newcomer } from "./network/join-cluster.ts";
import { digestOf } from "./network/member-digest.ts";
import { memberKeyOf, newSecret } from "./network/cluster-id.ts";
import type { NodeSettings } from "./machine/settings/settings.ts";
import type { NodeSetup } from "./core/node-setup.ts";
import { LOG_BOUNDS, MEMBER_BOUNDS } from "./core/timing.ts";
import { damaged } from "./storage/errors.ts";
import { type DataDir, KEY_FILE } from "./storage/layout.ts";
import { earlierFormat, openDataDir } from "./storage/data-dir.ts";
import { lastIdentity, openDisk } from "./storage/disk.ts";
import { nextDate } from "../compose/job/calendar.ts";
import { engineFacts } from "./features/engine/docker.ts";
import { NodeLoop } from "./event-loop.ts";
import { enter, refuseWrongMode, type StartMode } from "./host/entry/enter.ts";
import { loadIdentityKey, nodeIdOf } from "./network/libp2p/identity.ts";
import { recordingCopy, refuseCopy } from "./host/recovery/old-copy.ts";
import { eraseCluster } from "./host/recovery/erase.ts";
import { hasLeft, recordingRemoval, refuseRemoved } from "./host/recovery/removed.ts";
import { nodeFacts } from "./machine/machine.ts";
import { refuseTakenPorts } from "./machine/ports.ts";
import { readState } from "./storage/snapshot-transfer.ts";
import type { Disk, Identity } from "./core/ports/disk.ts";
import { usageMeter } from "./machine/usage.ts";
import { orchVersion } from "../runtime/installation.ts";
import { Overlay } from "./features/overlay/overlay.ts";
import { SealingKey } from "./features/secrets/sealing-key.ts";
import { Vault } from "./features/secrets/vault.ts";
import { SocketRelay } from "./api/docker/relay/relay.ts";
import { rebootMachine } from "./host/systemd/power.ts";
import { sidePorts } from "./host/doctor/ports.ts";

export interface RunOptions {
  readonly log: (line: string) => void;
  /** Called at most once, if the node cannot continue. */
  readonly fatal: (reason: Fault) => void;
  /**
   * Called when the node has left its cluster on request. The caller must then stop the node. Until
   * it is stopped, its API says that it has left.
   */
  readonly left: () => void;
  /** Called if the node cannot start before other machines are upgraded too. */
  readonly waits: () => void;
}

/** The steps that close everything that was opened. They run in reverse order. */
export class Closers {
  readonly #steps: (() => void | Promise<void>)[] = [];
  add(step: () => void | Promise<void>): void {
    this.#steps.unshift(step);
  }
  async run(): Promise<void> {
    for (const step of this.#steps.splice(0)) await step();
  }
}

/** The parts of a node that exist before it listens. */
export interface Parts {
  readonly dataDir: DataDir;
  readonly disk: Disk;
  readonly found: EngineChoice;
  readonly engines: Engines;
  readonly files: FileStore;
  readonly vault: Vault;
  readonly sealingKey: SealingKey;
  readonly watchdog: WatchdogClient;
  readonly overlay: Overlay;
  readonly relay: SocketRelay;
  readonly loop: NodeLoop;
  readonly identity: Identity;
  readonly owner: Owner;
  readonly key: Newcomer["key"];
  readonly greeting: readonly string[];
  readonly log: RunOptions["log"];
}

/** Opens the data folder, enters the cluster, and builds the parts that need no network. */
export async function prepare(
  settings: NodeSettings,
  mode: StartMode,
  options: RunOptions,
  closers: Closers,
): Promise<Parts> {
  const { log } = options;
  const version = orchVersion();
  const { dataDir, opened, key } = await openFolder(settings, mode, options, closers);
  const self = nodeIdOf(key);
  await refuseTakenPorts(settings);
  const before = opened.image.worker?.assignments ?? [];
  const hasImages = before.some(({ container }) => container.image !== null);
  const found = await findEngines(settings.driver, dataDir.path, hasImages);
  log(found.summary);
  const overlay = new Overlay({
    node: self,
    dataDir: dataDir.path,
    settings,
    ownPorts: sidePorts(settings),
    log,
  });
  await overlay.open(found.docker);
  // A machine that could not enter a cluster keeps nothing of the overlay.
  let isMember = mode.kind === "start";
  closers.add(() => (isMember ? overlay.close() : overlay.remove()));
  const machine = nodeFacts(settings, await engineFacts(found, settings.worker), version);
  const facts = { ...machine, overlay: overlay.facts };
  const sealingKey = new SealingKey(dataDir.path);
  const newcomer = { key, facts };
  const { image, greeting } = await enter(mode, settings, opened, newcomer, sealingKey);
  isMember = true;
  const { identity } = image;
  if (identity === null) throw new Error("a node that entered a cluster has an identity");
  const state =
    image.snapshot === null ? new ClusterState() : await readState(opened.disk, image.snapshot);
  const owner = ownerOf(identity, dataDir);
  const engines = found.open(owner);
  closers.add(() => engines.close());
  const watchdog = watchdogOf(dataDir, engines, owner, log);
  const vault = new Vault(sealingKey, log);
  const files = new FileStore(runtimeFolder(dataDir.path), (job, file) => vault.content(job, file));
  const relay = new SocketRelay(dataDir.path);
  const parts = { disk: opened.disk, engines, files, vault, watchdog, overlay, relay, log };
  const loop = new NodeLoop({
    ...parts,
    config: setupOf(settings, { identity, facts }, watchdog),
    image,
    state,
    measure: usageMeter(dataDir.path),
    reboot: () => void rebootMachine(log),
    ...endHandlers(dataDir, identity, overlay, options),
  });
  closers.add(() => loop.stop());
  return {
    ...parts,
    dataDir,
    sealingKey,
    found,
    loop,
    identity,
    owner,
    key,
    greeting: [`orch ${version}: node ${settings.name} (${self})`, ...greeting],
  };
}

/** Throws OrchError if the node must not start from this folder. */
async function openFolder(
  settings: NodeSettings,
  mode: StartMode,
  options: RunOptions,
  closers: Closers,
): Promise<Pick<Parts, "dataDir" | "key"> & { opened: Awaited<ReturnType<typeof openDisk>> }> {
  const format = earlierFormat(settings.dataDir);
  if (format !== null) {
    // A node that cannot start anyway must neither wait for others nor migrate its folder.
    const identity = lastIdentity(settings.dataDir);
    if (identity !== null) refuseStart(settings.dataDir, mode, identity);
    const { awaitFullStop } = await import("./host/upgrade/full-stop.ts");
    await awaitFullStop(settings, format, options);
  }
  const dataDir = await openDataDir(settings.dataDir, orchVersion(), options.log);
  closers.add(() => dataDir.release());
  const hadLeft = hasLeft(dataDir.path);
  closers.add(async () => {
    if (hadLeft || !hasLeft(dataDir.path)) return;
    await eraseCluster(dataDir.path, orchVersion()).then(
      () => options.log("Deleted the cluster's log and keys from this machine"),
      (error: unknown) => options.log(`Cannot delete the cluster's log: ${messageOf(error)}`),
    );
  });
  const opened = await openDisk(dataDir);
  closers.add(() => opened.disk.close());
  refuseStart(dataDir.path, mode, opened.image.identity);
  const key = await identityKey(dataDir, opened.image.identity);
  return { dataDir, opened, key };
}

function refuseStart(path: string, mode: StartMode, identity: Identity | null): void {
  refuseRemoved(path, identity);
  refuseCopy(path);
  refuseWrongMode(mode, identity, path);
}

function endHandlers(
  { path }: DataDir,
  identity: Identity,
  overlay: Overlay,
  { fatal, left }: RunOptions,
): Pick<RunOptions, "fatal" | "left"> {
  const cleanly = (reason: Fault): void => {
    if (reason.code === "removed") void overlay.remove().then(() => fatal(reason));
    else fatal(reason);
  };
  return recordingRemoval(path, identity, { fatal: recordingCopy(path, cleanly), left });
}

function setupOf(
  { replaceAfterMs, massFailurePercent }: NodeSettings,
  known: Pick<NodeSetup, "identity" | "facts">,
  watchdog: WatchdogClient,
): NodeSetup {
  return {
    ...known,
    leaseUntilMs: watchdog.leaseUntilMs(),
    restartLeases: watchdog.restartLeases(),
    start: randomInt(2 ** 48 - 1),
    orchVersion: known.facts.orchVersion,
    logBounds: LOG_BOUNDS,
    memberBounds: MEMBER_BOUNDS,
    replaceAfterMs,
    massFailurePercent,
    calendar: nextDate,
    newJoinSecret: newSecret,
    memberKeyOf,
    digestOf,
  };
}

/** The owner, which the drivers store with every container of this node. */
function ownerOf({ clusterId, node, raftId }: Identity, { path }: DataDir): Owner {
  return { clusterId, nodeId: node, raftId, host: hostname(), folder: path };
}

function watchdogOf(
  { path }: DataDir,
  engines: Engines,
  owner: Owner,
  log: RunOptions["log"],
): WatchdogClient {
  const address = engines.dockerAddress;
  const docker = address === null ? null : { address, ...owner };
  return new WatchdogClient({
    folder: runtimeFolder(path),
    docker,
    containerIdOf: (task) => engines.containerIdOf(task),
    now: epochMs,
    log,
  });
}

/**
 * Reads the node's key, or creates one in a new folder. Call this after `openDisk`, which refuses
 * the folder of a member whose key is missing. Otherwise such a member would get a new key.
 */
async function identityKey(dataDir: DataDir, identity: Identity | null): Promise<Newcomer["key"]> {
  const path = join(dataDir.path, KEY_FILE);
  const key = await loadIdentityKey(path);
  if (identity !== null && nodeIdOf(key) !== identity.node) {
    throw damaged(dataDir.path, `${KEY_FILE} is not the key of the node that wrote the log`);
  }
  return key;
}
