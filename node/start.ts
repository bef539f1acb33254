import { rmSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { join } from "node:path";
import { replaceFile } from "../io/files.ts";
import { pollUntil } from "../io/waits.ts";
import { type EngineAddress, engineAddresses } from "../runtime/docker/address.ts";
import type { EngineChoice } from "../runtime/engines.ts";
import { endTasks } from "../runtime/stop-all.ts";
import { AddressKeeper } from "./host/entry/address-keeper.ts";
import { type Api, startApi } from "./api/http/server.ts";
import type { Ingress } from "./features/ingress/ingress.ts";
import { buildFeatures, type Features } from "./build-features.ts";
import { DOCKER } from "./api/docker/server/peers.ts";
import { DockerSockets } from "./api/docker/server/sockets.ts";
import { type NodeSettings, SETTINGS_FILE } from "./machine/settings/settings.ts";
import { followOomKills } from "./machine/oom-kills.ts";
import { followDisks } from "./features/engine/disks.ts";
import { Peers } from "./network/peers/peers.ts";
import { serveSnapshots } from "./features/streams/snapshots.ts";
import { followDocker } from "./features/engine/docker.ts";
import { followSearch } from "./host/entry/manager-search.ts";
import type { StartMode } from "./host/entry/enter.ts";
import { createNetwork } from "./network/libp2p/libp2p.ts";
import { LIMITS } from "./network/libp2p/network-limits.ts";
import { followAddresses, ownAddresses } from "./machine/machine.ts";
import { orchVersion } from "../runtime/installation.ts";
import { TaskServer } from "./features/overlay/task-server.ts";
import { TraefikProvider } from "./features/overlay/traefik-provider.ts";
import { Closers, type Parts, prepare, type RunOptions } from "./prepare.ts";
import { bootId } from "../runtime/local/boot-id.ts";
import { messageOf } from "../lib/errors.ts";
import { longestShutdownMs } from "./core/machine-shutdown.ts";
import { askForStopTime, canReboot, isMachineShuttingDown } from "./host/systemd/power.ts";
import { exemptFromNeedrestart } from "./host/systemd/needrestart.ts";
import { AdminToken } from "./features/secrets/admin-token.ts";
import { KeyRotation } from "./features/secrets/key-rotation.ts";
import { DiskProbe } from "./machine/disk-probe.ts";
import { followVitals } from "./features/engine/vitals.ts";
import type { FullDisks } from "./features/output/full-disks.ts";
import type { Network } from "./core/ports/network.ts";
import { ProgramSockets } from "./network/libp2p/bulk/program-sockets.ts";

/** How long a manager that shuts down waits until another node has taken over. */
const TRANSFER_MS = 2_000;
/** How long a node that restarts waits for its restart lease. */
const ANNOUNCE_MS = 8_000;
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
      await pollUntil(() => parts.loop.node.manager !== null, Infinity, MANAGER_LOOK_MS);
    },
    stop: async (isRestart = false) => {
      // If `start` has failed, it has already closed everything and thrown the reason.
      const api = await started?.catch(() => null);
      if (api === null) return;
      const isShutdown = !isRestart && !settings.ephemeral && (await isMachineShuttingDown());
      await api?.ingress.beforeStop(isRestart);
      if (isShutdown) await handOver(parts).then(() => api?.ingress.untilHookHasRun());
      if (isShutdown || parts.loop.hasLeft) await api?.closeMirrors(parts.loop.hasLeft);
      if (isRestart) await announceRestart(parts);
      if (settings.ephemeral) await end(parts, api);
      else await parts.loop.transferLeadership(TRANSFER_MS);
      if (settings.ephemeral || parts.loop.hasLeft) await parts.overlay.remove();
      await closers.run();
      if (parts.loop.hasLeft) parts.relay.remove();
      if (!settings.ephemeral && !isShutdown) noteOutliving(parts);
      if (settings.ephemeral) rmSync(parts.dataDir.path, { recursive: true, force: true });
    },
  };
}

type Apis = Api & {
  readonly dockerPath: string;
  readonly closeMirrors: Features["closeMirrors"];
  readonly ingress: Pick<Ingress, "beforeStop" | "untilHookHasRun">;
};

/** Measures the machine and its disks. Returns a function that ends this. */
function followHealth(
  settings: NodeSettings,
  parts: Parts,
  network: Network,
  fullDisks: FullDisks,
): () => void {
  const diskProbe = new DiskProbe();
  const stops = [
    followDisks(settings, { ...parts, diskProbe, fullDisks }),
    followVitals(parts.loop, network, diskProbe),
  ];
  return () => stops.forEach((stop) => stop());
}

async function start(
  settings: NodeSettings,
  mode: StartMode,
  parts: Parts,
  closers: Closers,
): Promise<Apis> {
  const { dataDir, loop, overlay, vault, log } = parts;
  for (const line of settings.corrections) log(line);
  const memory = new AddressKeeper(parts);
  closers.add(() => memory.close());
  const programSockets = new ProgramSockets();
  const network = await createNetwork({
    programSockets,
    key: parts.key,
    listen: settings.listen,
    announce: settings.advertise,
    memory,
    log,
    discover: settings.discovery ? parts.identity.clusterId : null,
    events: {
      ...loop.handlers(),
      // The network admits nobody before `loop.start`, so `peers` exists when these are called.
      onBulk: (...call) => peers.serve(...call),
      onChannel: (...call) => peers.serveChannel(...call),
    },
  });
  closers.add(() => network.close());
  const peers: Peers = new Peers(loop, network);
  vault.begin(peers, loop.node);
  serveSnapshots(peers, parts.disk);
  const adminToken = await AdminToken.open(dataDir.path, parts.identity.clusterId);
  const keys = new KeyRotation({ ...parts, adminToken });
  const backend = buildFeatures({ ...parts, settings, network, peers, keys, programSockets });
  const possible = (): readonly EngineAddress[] => possibleEngines(parts.found);
  const docker = new DockerSockets({ ...parts, network, backend, engineAddresses: possible });
  closers.add(() => docker.close());
  peers.stream(DOCKER, ({ asked }, { signal }) => docker.answerPeer(asked, signal));
  peers.complete();
  const dockerPath = await docker.open(dataDir.path, settings.dockerApi);
  const api = await startApi({
    backend,
    socketPath: join(dataDir.path, "orch.sock"),
    tcp: settings.api,
    adminToken,
    orchVersion: orchVersion(),
  });
  closers.add(() => api.close());
  const overlayBuilt = overlay.start(loop);
  loop.start(network, backend);
  if (canReboot()) closers.add(followMachine(parts));
  closers.add(backend.start());
  closers.add(keys.start());
  closers.add(backend.ingress.start());
  closers.add(backend.usageRecorder.start());
  const { worked } = memory.saved;
  const search = { dataDir: dataDir.path, isNew: mode.kind === "join", worked };
  closers.add(followSearch(loop.node, network, search, log));
  const own = (): readonly string[] => ownAddresses(settings, network.addresses());
  closers.add(followAddresses(own, (addresses) => memory.setOwn(addresses), LIMITS.lookMs));
  if (settings.worker) closers.add(followDocker(parts));
  closers.add(parts.relay.follow(parts));
  closers.add(followHealth(settings, parts, network, backend.fullDisks));
  await replaceFile(join(dataDir.path, SETTINGS_FILE), `${JSON.stringify(settings.explicit)}\n`);
  await overlayBuilt;
  const traefik = new TraefikProvider(loop, overlay, log);
  const pages = new TaskServer([traefik, backend.metricsPage], overlay, log);
  closers.add(() => pages.close());
  return { ...api, dockerPath, closeMirrors: backend.closeMirrors, ingress: backend.ingress };
}

/** Starts what only the node under orch's unit does. Returns a function that ends it. */
function followMachine({ loop }: Parts): () => void {
  loop.deliver({ kind: "new-facts", facts: { bootId: bootId() } });
  void exemptFromNeedrestart();
  return followOomKills((oomKill) => loop.deliver({ kind: "new-facts", facts: { oomKill } }));
}

/** Gives away what other nodes can take, and stops the rest, before the machine shuts down. */
async function handOver({ loop, log }: Parts): Promise<void> {
  log("The machine shuts down, so this node hands over its work");
  await loop.transferLeadership(TRANSFER_MS);
  loop.deliver({ kind: "new-facts", facts: { isShuttingDown: true } });
  await askForStopTime(longestShutdownMs(loop.node.worker.unfinished)).catch((error: unknown) =>
    log(`systemd may end this node before its tasks have stopped: ${messageOf(error)}`),
  );
  // systemd limits this wait.
  await pollUntil(() => loop.node.hasStoppedTasks || loop.hasLeft, Infinity, MANAGER_LOOK_MS);
}

async function announceRestart({ loop, watchdog, log }: Parts): Promise<void> {
  loop.deliver({ kind: "restarting" });
  // The loop handles its inputs in its next turn.
  await setImmediate();
  if (!(await pollUntil(() => !loop.node.awaitsRestartLease, ANNOUNCE_MS, MANAGER_LOOK_MS)))
    log("No manager has confirmed the restart, so `at-most-one` tasks stop if it is slow");
  await watchdog.flush();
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
  const { socketPath, url, tlsUrl } = api.addresses;
  return [
    `  API: unix://${socketPath}${url === null ? "" : `, ${url} (token in admin.token)`}`,
    ...(tlsUrl === null ? [] : [`  API with TLS: ${tlsUrl} (for tokens of \`orch token create\`)`]),
    `  Docker API: export DOCKER_HOST=unix://${api.dockerPath}`,
  ];
}
