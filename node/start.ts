import { randomBytes, randomInt } from "node:crypto";
import { rmSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { hostname } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Fault } from "../lib/errors.ts";
import { orchVersion } from "../runtime/installation.ts";
import { ClusterState } from "../state/cluster.ts";
import { epochMs } from "../runtime/clock.ts";
import { type EngineAddress, engineAddresses } from "../runtime/docker/address.ts";
import { WatchdogClient } from "../runtime/lease-watchdog/client.ts";
import { type EngineChoice, type Engines, findEngines, runtimeFolder } from "../runtime/engines.ts";
import { FileStore } from "../runtime/file-store.ts";
import type { Owner } from "../runtime/owner.ts";
import { endTasks } from "../runtime/stop-all.ts";
import { AddressKeeper } from "./entry/address-keeper.ts";
import { admit } from "./network/admission.ts";
import type { Newcomer } from "./network/join-cluster.ts";
import { type Api, startApi } from "./api/http/server.ts";
import { ClusterBackend } from "./features.ts";
import { DockerSockets } from "./docker-api/server/sockets.ts";
import { newSecret } from "./network/cluster-id.ts";
import { type NodeSettings, SETTINGS_FILE } from "./settings/settings.ts";
import type { NodeSetup } from "./core/node-setup.ts";
import { LOG_BOUNDS } from "./core/timing.ts";
import { openDataDir } from "./storage/data-dir.ts";
import { openDisk } from "./storage/disk.ts";
import { nextDate } from "../compose/job/calendar.ts";
import { followDisks } from "./engine/disks.ts";
import { NodeDoctor } from "./doctor/node-doctor.ts";
import { engineFacts, followDocker } from "./engine/docker.ts";
import { followSearch } from "./entry/manager-search.ts";
import { NodeLoop } from "./event-loop.ts";
import { damaged } from "./storage/errors.ts";
import { writeSecret } from "./storage/files.ts";
import { enter, refuseWrongMode, type StartMode } from "./entry/enter.ts";
import { loadIdentityKey, nodeIdOf } from "./network/libp2p/identity.ts";
import { createNetwork } from "./network/libp2p/libp2p.ts";
import { LIMITS } from "./network/libp2p/network-limits.ts";
import { recordingCopy, refuseCopy } from "./recovery/old-copy.ts";
import { recordingRemoval, refuseRemoved } from "./recovery/removed.ts";
import { followAddresses, nodeFacts, ownAddresses } from "./machine/machine.ts";
import type { Network } from "./core/ports/network.ts";
import { refuseTakenPorts } from "./machine/ports.ts";
import { type DataDir, KEY_FILE } from "./storage/layout.ts";
import { readState } from "./storage/snapshot-transfer.ts";
import type { Disk, Identity } from "./core/ports/disk.ts";
import { usageMeter } from "./machine/usage.ts";
import { TraefikProvider } from "./overlay/traefik-provider.ts";
import { Overlay } from "./overlay/overlay.ts";
import { SealingKey } from "./secrets/sealing-key.ts";
import { Vault } from "./secrets/vault.ts";
import { SocketRelay } from "./docker-api/relay/relay.ts";

/** How long a manager that shuts down waits until another node has taken over. */
const TRANSFER_MS = 2_000;
const MANAGER_LOOK_MS = 250;

/** A node that `prepareNode` has prepared. Other nodes cannot reach it before `start` is called. */
export interface PreparedNode {
  /**
   * Takes part in the cluster and serves the API. Resolves to the lines to show to the person at
   * the terminal. If this fails, closes everything again and throws OrchError.
   */
  start(): Promise<readonly string[]>;
  /** Resolves when the node knows a manager. */
  untilManaged(): Promise<void>;
  /** Shuts the node down in order, even while it starts. `isRestart`: it will be back at once. */
  stop(isRestart?: boolean): Promise<void>;
}

export interface RunOptions {
  readonly log: (line: string) => void;
  /** Called at most once, if the node cannot continue. */
  readonly fatal: (reason: Fault) => void;
  /**
   * Called when the node has left its cluster on request. The caller must then stop the node. Until
   * it is stopped, its API says that it has left.
   */
  readonly left: () => void;
}

/** The steps that close everything that was opened. They run in reverse order. */
class Closers {
  readonly #steps: (() => void | Promise<void>)[] = [];
  add(step: () => void | Promise<void>): void {
    this.#steps.unshift(step);
  }
  async run(): Promise<void> {
    for (const step of this.#steps.splice(0)) await step();
  }
}

/**
 * Does everything that must happen before other nodes can reach this one. The caller can then react
 * to signals before it starts the node. If this fails, closes everything again and throws
 * OrchError.
 */
export async function prepareNode(
  settings: NodeSettings,
  mode: StartMode,
  options: RunOptions,
): Promise<PreparedNode> {
  const closers = new Closers();
  const orElseClose = async <T>(work: Promise<T>): Promise<T> => {
    try {
      return await work;
    } catch (error) {
      await closers.run();
      throw error;
    }
  };
  const parts = await orElseClose(prepare(settings, mode, options, closers));
  let started: Promise<Apis> | null = null;
  return {
    start: async () => {
      started = orElseClose(start(settings, mode, parts, closers));
      return [...parts.greeting, ...apiLines(await started)];
    },
    untilManaged: async () => {
      while (parts.loop.node.manager === null) await delay(MANAGER_LOOK_MS);
    },
    stop: async (isRestart = false) => {
      // If `start` has failed, it has already closed everything and thrown the reason.
      const api = await started?.catch(() => null);
      if (api === null) return;
      if (isRestart) parts.loop.deliver({ kind: "restarting" });
      if (settings.ephemeral) await end(parts, api);
      else await parts.loop.transferLeadership(TRANSFER_MS);
      if (settings.ephemeral || parts.loop.hasLeft) await parts.overlay.remove();
      await closers.run();
      if (parts.loop.hasLeft) parts.relay.remove();
      if (!settings.ephemeral) noteOutliving(parts);
      if (settings.ephemeral) rmSync(parts.dataDir.path, { recursive: true, force: true });
    },
  };
}

type Apis = Api & { readonly dockerPath: string };

/** The parts of a node that exist before it listens. */
interface Parts {
  readonly dataDir: DataDir;
  readonly disk: Disk;
  readonly found: EngineChoice;
  readonly engines: Engines;
  readonly files: FileStore;
  readonly vault: Vault;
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

async function prepare(
  settings: NodeSettings,
  mode: StartMode,
  options: RunOptions,
  closers: Closers,
): Promise<Parts> {
  const version = orchVersion();
  const dataDir = await openDataDir(settings.dataDir, version, options.log);
  closers.add(() => dataDir.release());
  const opened = await openDisk(dataDir);
  closers.add(() => opened.disk.close());
  refuseRemoved(dataDir.path, opened.image.identity);
  refuseCopy(dataDir.path);
  refuseWrongMode(mode, opened.image.identity, settings.dataDir);
  const key = await identityKey(dataDir, opened.image.identity);
  const self = nodeIdOf(key);
  await refuseTakenPorts(settings);
  const before = opened.image.worker?.assignments ?? [];
  const hasImages = before.some(({ container }) => container.image !== null);
  const found = await findEngines(settings.driver, dataDir.path, hasImages);
  options.log(found.summary);
  const overlay = new Overlay({ node: self, dataDir: dataDir.path, settings, log: options.log });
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
  const watchdog = watchdogOf(dataDir, found, owner, options.log);
  const vault = new Vault(sealingKey, options.log);
  const files = new FileStore(runtimeFolder(dataDir.path), (job, file) => vault.content(job, file));
  const helpers = { watchdog, overlay, relay: new SocketRelay(dataDir.path) };
  const shared = { disk: opened.disk, engines, files, vault, ...helpers, log: options.log };
  const loop = new NodeLoop({
    ...shared,
    config: setupOf(settings, { identity, facts, leaseUntilMs: watchdog.leaseUntilMs() }),
    image,
    state,
    measure: usageMeter(dataDir.path),
    ...endHandlers(dataDir, identity, overlay, options),
  });
  closers.add(() => loop.stop());
  return {
    ...shared,
    dataDir,
    found,
    loop,
    identity,
    owner,
    key,
    greeting: [`orch ${version}: node ${settings.name} (${self})`, ...greeting],
  };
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
  known: Pick<NodeSetup, "identity" | "facts" | "leaseUntilMs">,
): NodeSetup {
  return {
    ...known,
    start: randomInt(2 ** 48 - 1),
    orchVersion: known.facts.orchVersion,
    logBounds: LOG_BOUNDS,
    replaceAfterMs,
    massFailurePercent,
    calendar: nextDate,
    newJoinSecret: newSecret,
  };
}

/** The owner, which the drivers store with every container of this node. */
function ownerOf({ clusterId, node, raftId }: Identity, { path }: DataDir): Owner {
  return { clusterId, nodeId: node, raftId, host: hostname(), folder: path };
}

function watchdogOf(
  { path }: DataDir,
  { address }: EngineChoice,
  owner: Owner,
  log: RunOptions["log"],
): WatchdogClient {
  const docker = address === null ? null : { address, ...owner };
  return new WatchdogClient({ folder: runtimeFolder(path), docker, now: epochMs, log });
}

async function start(
  settings: NodeSettings,
  mode: StartMode,
  parts: Parts,
  closers: Closers,
): Promise<Apis> {
  const { dataDir, loop } = parts;
  for (const line of settings.corrections) parts.log(line);
  const memory = new AddressKeeper(parts);
  closers.add(() => memory.close());
  const { network, backend } = await connect(settings, parts, memory);
  closers.add(() => network.close());
  backend.inspector.doctor = new NodeDoctor(settings, loop);
  const docker = new DockerSockets({
    ...parts,
    network,
    backend,
    engineAddresses: () => possibleEngines(parts.found),
  });
  closers.add(() => docker.close());
  const dockerPath = await docker.open(dataDir.path, settings.dockerApi);
  const api = await serve(settings, dataDir, backend);
  closers.add(() => api.close());
  const overlayBuilt = parts.overlay.start(loop);
  loop.start(network);
  const search = {
    dataDir: dataDir.path,
    isNew: mode.kind === "join",
    worked: memory.saved.worked,
  };
  closers.add(followSearch(loop.node, network, search, parts.log));
  backend.docker = docker;
  closers.add(parts.vault.awaitFirstKey());
  const stopFollowing = followAddresses(
    () => ownAddresses(settings, network.addresses()),
    (addresses) => memory.setOwn(addresses),
    LIMITS.lookMs,
  );
  closers.add(stopFollowing);
  if (settings.worker) closers.add(followDocker(parts));
  closers.add(parts.relay.follow(parts));
  closers.add(followDisks(settings, parts));
  await writeSecret(join(dataDir.path, SETTINGS_FILE), `${JSON.stringify(settings.explicit)}\n`);
  await overlayBuilt;
  const provider = new TraefikProvider(loop, parts.log);
  closers.add(() => provider.close());
  return { ...api, dockerPath };
}

function possibleEngines({ docker, address }: EngineChoice): readonly EngineAddress[] {
  if (docker === null) return [];
  return address === null ? engineAddresses(process.env) : [address];
}

/** Tells the person who stopped the node that its tasks still run. */
function noteOutliving({ loop, log }: Parts): void {
  const count = loop.node.worker.outliving();
  if (count === 0) return;
  const tasks = count === 1 ? "1 task of this node keeps" : `${count} tasks of this node keep`;
  const how = "run `orch node leave` or `orch stop JOB` before you stop the node";
  log(`${tasks} running. To end them too, ${how}`);
}

/** Ends everything that the node runs, before its data is deleted. */
async function end({ engines, files, watchdog, loop }: Parts, api: Api | undefined): Promise<void> {
  await api?.close();
  loop.stop();
  await endTasks(engines, loop.node.worker.assignments);
  files.sweep([]);
  watchdog.end();
}

function apiLines(api: Apis): string[] {
  const { socketPath, url } = api.addresses;
  return [
    `  API: unix://${socketPath}${url === null ? "" : `, ${url} (token in admin.token)`}`,
    `  Docker API: export DOCKER_HOST=unix://${api.dockerPath}`,
  ];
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

async function connect(
  settings: NodeSettings,
  { key, loop, identity, engines, disk, vault, log }: Parts,
  memory: AddressKeeper,
): Promise<{ network: Network; backend: ClusterBackend }> {
  const { clusterId, memberSecret } = identity;
  // The network needs the backend to serve bulk streams, but the backend can only be created after
  // the network. So it is created when it is first needed.
  let backend: ClusterBackend | null = null;
  const network = await createNetwork({
    key,
    listen: settings.listen,
    announce: settings.advertise,
    memory,
    log,
    discover: settings.discovery ? clusterId : null,
    events: {
      onFrame: (from, frame) => loop.frame(from, frame),
      onPeerUp: (peer) => loop.peerUp(peer),
      onPeerLost: (peer) => loop.deliver({ kind: "peer-lost", peer }),
      onCopy: (by, address) => loop.deliver({ kind: "copy", by, address }),
      onDialable: (peer, dialable) => loop.deliver({ kind: "dialable", peer, dialable }),
      onGossip: (from, payload) => loop.gossip(from, payload),
      onBulk: (from, request, signal) => {
        backend ??= new ClusterBackend(loop, network, engines, disk, vault);
        return backend.serve(from, request, signal);
      },
      onChannel: (from, request, input, signal) => {
        backend ??= new ClusterBackend(loop, network, engines, disk, vault);
        return backend.serveChannel(from, request, input, signal);
      },
      onJoin: (joiner, hello, joinSecret, source) =>
        admit(
          { joiner, hello, joinSecret, memberSecret, source },
          loop.node,
          (request, timeoutMs) => loop.request(request, timeoutMs),
        ),
      onMemberQuery: (asker) => loop.knownMembersFor(asker),
      onKnownMembers: (by, list) => loop.onKnownMembers(by, list),
      isRemoved: (raftId) => loop.node.replica.hasLost(raftId),
      onRemoved: (by) => loop.deliver({ kind: "removed", by }),
    },
  });
  vault.begin({ node: loop.node, network });
  backend ??= new ClusterBackend(loop, network, engines, disk, vault);
  return { network, backend };
}

async function serve(
  settings: NodeSettings,
  dataDir: DataDir,
  backend: ClusterBackend,
): Promise<Api> {
  return startApi({
    backend,
    socketPath: join(dataDir.path, "orch.sock"),
    tcp: settings.api,
    adminToken: await adminToken(join(dataDir.path, "admin.token")),
    orchVersion: orchVersion(),
  });
}

/**
 * The token for the API over TCP. It is created once, in a file of the data folder that only its
 * owner may read.
 */
async function adminToken(path: string): Promise<string> {
  const known = await readFile(path, "utf8").catch(() => "");
  if (known.trim() !== "") return known.trim();
  const token = randomBytes(32).toString("base64url");
  await writeSecret(path, `${token}\n`);
  return token;
}
