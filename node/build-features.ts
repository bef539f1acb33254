import { join } from "node:path";
import { composeLooks } from "./features/volumes/compose-looks.ts";
import { z } from "zod";
import { type Engines, runtimeFolder } from "../runtime/engines.ts";
import type { Backend } from "./api/backend.ts";
import { type ApiTls, apiTlsFeatures } from "./features/api-tls/api-tls.ts";
import { Artifacts } from "./features/artifacts/artifacts.ts";
import { Catalog } from "./features/artifacts/catalog.ts";
import { EDITS } from "./features/artifacts/edits/request.ts";
import { Folders } from "./features/artifacts/folders.ts";
import { Inventory } from "./features/artifacts/inventory.ts";
import { Keeper } from "./features/artifacts/keeper.ts";
import { artifactOrders } from "./features/artifacts/orders.ts";
import { Uploads } from "./features/artifacts/uploads.ts";
import type { Network } from "./core/ports/network.ts";
import { closedIngressPorts } from "./host/doctor/firewall.ts";
import { NodeDoctor } from "./host/doctor/node-doctor.ts";
import type { NodeLoop, Supplies } from "./event-loop.ts";
import { volumeFiles } from "./features/files/volume-files.ts";
import { imageResolver } from "./features/images/resolver.ts";
import { imageSurvey } from "./features/images/survey.ts";
import { exportImage, imageSupply } from "./features/images/travel.ts";
import { Ingress } from "./features/ingress/ingress.ts";
import type { LocalNode } from "./local-node.ts";
import { pathLooks } from "./features/volumes/path-looks.ts";
import { clusterMetrics } from "./features/metrics/cluster-metrics.ts";
import { metricsPage } from "./features/metrics/page.ts";
import type { TaskPage } from "./features/overlay/task-server.ts";
import { Courier } from "./features/notify/courier.ts";
import { Notifier } from "./features/notify/notifier.ts";
import { formatToken, workerTokenOf } from "./network/libp2p/token.ts";
import { overlayInspector } from "./features/overlay/inspection/inspector.ts";
import type { Overlay } from "./features/overlay/overlay.ts";
import type { Peers } from "./network/peers/peers.ts";
import { nodePrograms } from "./host/programs/node-programs.ts";
import type { Vault } from "./features/secrets/vault.ts";
import type { NodeSettings } from "./machine/settings/settings.ts";
import { Backups } from "./features/streams/backup.ts";
import { ClusterEvents } from "./features/streams/events.ts";
import { taskChannels } from "./features/streams/task-channels.ts";
import type { FullDisks } from "./features/output/full-disks.ts";
import { outputFeatures } from "./features/output/output.ts";
import { TaskMeter } from "./features/streams/task-meter.ts";
import { taskPorts } from "./features/streams/task-ports.ts";
import { buildUsage } from "./features/usage/build.ts";
import type { UsageRecorder } from "./features/usage/recorder.ts";
import { dataOrders } from "./features/volumes/data-orders.ts";
import { nodeVolumes } from "./features/volumes/node-volumes.ts";
import { volumeSizes } from "./features/volumes/sizes.ts";
import { Upgrader } from "./host/upgrade/upgrader.ts";
import { Repositories } from "./features/backups/repositories.ts";
import { ensureProgram } from "./host/programs/ensure.ts";
import { heldKeys, type KeyRotation } from "./features/secrets/key-rotation.ts";
import { Verifier } from "./features/clones/verifier.ts";
import { type Mirrors, mirrors } from "./features/mirrors/mirrors.ts";
import type { ProgramSockets } from "./network/libp2p/bulk/program-sockets.ts";
import type { DataHost } from "../runtime/data/work.ts";
import { Follower } from "./features/pushes/follower.ts";
import { HookServer } from "./features/pushes/hooks.ts";
import { ImageNews } from "./features/images/news/news.ts";
import { runners } from "./features/runner/runner.ts";
import { newDeployKey } from "./features/git/remote.ts";

export interface FeatureParts {
  readonly settings: NodeSettings;
  readonly loop: LocalNode & Pick<NodeLoop, "counts" | "deliver" | "diskWrites">;
  readonly network: Pick<Network, "isConnected" | "counters">;
  readonly peers: Peers;
  readonly programSockets: ProgramSockets;
  readonly engines: Pick<Engines, "logs" | "logOrigin" | "tasks" | "open" | "measure"> &
    Partial<Pick<Engines, "images" | "perform" | "volumes" | "dockerAddress">>;
  readonly overlay: Overlay;
  readonly vault: Pick<Vault, "login" | "open" | "seal" | "unseal">;
  readonly keys: Pick<KeyRotation, "held">;
  readonly log: (line: string) => void;
}

export interface Features extends Backend, Supplies {
  /** Begins the work that no request asks for. Returns a function that ends it. */
  start(): () => void;
  readonly ingress: Ingress;
  readonly closeMirrors: Mirrors["close"];
  readonly apiTls: ApiTls;
  readonly fullDisks: FullDisks;
  readonly metricsPage: TaskPage;
  readonly usageRecorder: Pick<UsageRecorder, "start">;
}

/** Builds the features behind the APIs. Each registers its requests between nodes with `peers`. */
export function buildFeatures(parts: FeatureParts): Features {
  const { settings, loop, peers, engines, overlay, vault } = parts;
  const events = new ClusterEvents(peers, loop);
  const backups = new Backups(peers, loop, vault);
  const meter = new TaskMeter(peers, engines);
  const artifacts = new Artifacts({ ...parts, local: loop });
  const listenersOf = taskPorts(peers, engines);
  const ingress = buildIngress(parts, listenersOf, (job) => deploying.pollRepository(job));
  const doctor = new NodeDoctor(peers, loop, overlay, settings, ingress);
  const host = {
    folder: runtimeFolder(settings.dataDir),
    docker: () => engines.dockerAddress ?? null,
  };
  const { withSizes, forecastSnapshot } = volumeSizes(peers, host);
  const usage = buildUsage(parts, () => ingress.routeCounts());
  const images = imageFeatures(parts, artifacts);
  const repositories = new Repositories(peers, {
    ...parts,
    ...images,
    artifacts,
    backups,
    ensureProgram,
  });
  const output = outputFeatures(parts);
  const open = taskChannels(peers, engines);
  const verifier = new Verifier({ ...parts, logs: output.logs, open, listenersOf, repositories });
  const { between, ...orders } = dataFeatures({ ...parts, ...images, host, repositories });
  const tls = apiTlsFeatures(parts);
  const { start, ...deploying } = deployFeatures({ ...parts, ...host, ...tls }, repositories);
  return {
    ...images,
    ...output,
    ...notifyFeatures(parts, startingAll(images, output, verifier, { start })),
    ...orders,
    ...deploying,
    openFiles: volumeFiles(peers, { ...parts, host, repositories, between }),
    get isWorker() {
      return loop.node.isWorker;
    },
    get featureLevel() {
      return loop.node.featureLevel;
    },
    get knowsFeatureLevel() {
      return loop.node.knowsFeatureLevel;
    },
    request: requestsThrough(loop),
    seal: (name, content) => vault.seal(name, content),
    events: (since, signal, isSwarmPast) => events.follow(since, signal, isSwarmPast),
    open,
    measure: (tasks) => meter.measure(tasks),
    backup: (secrets, timeoutMs, signal) => backups.take(secrets, timeoutMs, signal),
    inspector: {
      ...overlayInspector(peers, loop, overlay),
      ...machineInspector(parts),
      checkMachines: (isQuick, leftMs) => doctor.check(isQuick, leftMs),
      askEdits: images.askEdits,
      listenersOf,
      withSizes,
      forecastSnapshot,
      usageHistory: usage.history,
      askUpgrade: new Upgrader(peers, loop, settings.dataDir, artifacts).ask,
    },
    ...tls,
    ...metricsFeatures(parts, clusterMetrics(peers, loop, ingress, withSizes)),
    ingress,
    usageRecorder: usage.recorder,
    ...ownFigures(parts),
  };
}

/** The questions about other nodes that need no other feature. */
function machineInspector({
  peers,
  engines,
  keys,
}: FeatureParts): Pick<
  Features["inspector"],
  "lookAtPaths" | "lookForCompose" | "volumes" | "heldKeys" | "askProgram"
> {
  return {
    lookAtPaths: pathLooks(peers),
    lookForCompose: composeLooks(peers, engines),
    volumes: nodeVolumes(peers, engines),
    heldKeys: heldKeys(peers, keys),
    askProgram: nodePrograms(peers),
  };
}

function dataFeatures(
  given: FeatureParts &
    ReturnType<typeof imageFeatures> & { host: DataHost; repositories: Repositories },
): ReturnType<typeof dataOrders> & Pick<Features, "closeMirrors"> {
  const [parts, { loop }] = [{ ...given, ensureProgram }, given];
  const sets = mirrors({
    ...parts,
    report: (report) => loop.deliver({ kind: "data-report", report }),
    nodeName: () => loop.node.local().name,
  });
  return { ...dataOrders({ ...parts, mirrors: sets }), closeMirrors: sets.close };
}

const AUTHORITY_MS = 10_000;

function deployFeatures(
  given: FeatureParts & DataHost & Pick<Backend, "apiAuthority">,
  repositories: Repositories,
): Pick<
  Features,
  | "askRepository"
  | "openRunner"
  | "pollRepository"
  | "imageNews"
  | "unseal"
  | "newDeployKey"
  | "start"
> {
  const fingerprint = (): Promise<string> => given.apiAuthority.fingerprint(AUTHORITY_MS);
  const parts = { ...given, fingerprint, ensureProgram };
  const askRepository: Backend["askRepository"] = (task, signal) => repositories.ask(task, signal);
  const openRunner = runners(parts.peers, parts);
  const [follower, news] = [
    new Follower({ ...parts, askRepository, openRunner }),
    new ImageNews(parts),
  ];
  const unseal: Backend["unseal"] = (name, data) => parts.vault.unseal(name, data);
  return {
    start: startingAll(follower, news),
    askRepository,
    openRunner,
    unseal,
    pollRepository: follower.poll,
    imageNews: news.list,
    newDeployKey: (job, leftMs) =>
      ensureProgram("ssh", AbortSignal.timeout(leftMs)).then(() => newDeployKey(job)),
  };
}

function buildIngress(
  parts: FeatureParts,
  listenersOf: ReturnType<typeof taskPorts>,
  poll: Follower["poll"],
): Ingress {
  const { settings, loop } = parts;
  return new Ingress({
    ...parts,
    hooks: new HookServer({ ...parts, poll }),
    ensureProgram,
    closedPorts: (ports, vrrpDevice) => closedIngressPorts(settings, ports, vrrpDevice),
    listenersOf,
    onSurvey: (report) => loop.deliver({ kind: "ingress-surveyed", report }),
  });
}

function requestsThrough(loop: FeatureParts["loop"]): Features["request"] {
  return async (request, timeoutMs) => {
    const response = await loop.request(request, timeoutMs);
    const kind = request.kind === "read" ? request.query.kind : null;
    return (kind === "token" || kind === "worker-token") && response.kind === "ok"
      ? { ...response, body: tokenView(response.body, kind === "worker-token") }
      : response;
  };
}

function metricsFeatures(
  { peers, loop }: FeatureParts,
  metrics: Features["clusterMetrics"],
): Pick<Features, "clusterMetrics" | "metricsPage"> {
  return { clusterMetrics: metrics, metricsPage: metricsPage(peers, loop, metrics) };
}

function ownFigures({
  loop,
  network,
  overlay,
}: FeatureParts): Pick<
  Backend,
  "overlayRange" | "local" | "counters" | "histograms" | "hasWorkers"
> {
  return {
    hasWorkers: () => loop.node.memberList.members.some(({ isWorker }) => isWorker),
    overlayRange: () => overlay.site?.range ?? null,
    local: () => loop.node.local(),
    counters: () => ({
      ...network.counters(),
      ...loop.counts,
      proposalsRefused: loop.node.replica.proposalsRefused,
      termsRefused: loop.node.replica.raft.termsRefused,
      messagesForbidden: loop.node.authority.refused,
    }),
    histograms: () => ({ diskWrite: loop.diskWrites.view() }),
  };
}

function notifyFeatures(
  { peers, loop, vault, network, log }: FeatureParts,
  startOthers: Features["start"],
): Pick<Features, "courier" | "start"> {
  const courier = new Courier(peers, loop, vault);
  const notifier = new Notifier(loop, courier, (node) => network.isConnected(node), log);
  return { courier, start: startingAll({ start: startOthers }, notifier) };
}

function startingAll(...parts: readonly Pick<Features, "start">[]): Features["start"] {
  return () => {
    const stops = parts.map((part) => part.start());
    return () => stops.forEach((stop) => stop());
  };
}

function imageFeatures(
  parts: FeatureParts,
  artifacts: Artifacts,
): Pick<Features, "registries" | "uploads" | "images" | "supply" | "start"> & {
  readonly folders: Folders;
  readonly keeper: Keeper;
  readonly askEdits: Backend["inspector"]["askEdits"];
} {
  const { loop: local, peers, engines } = parts;
  const survey = imageSurvey(peers, local, engines);
  const inventory = new Inventory(peers.self, local, artifacts);
  const carryOut = artifactOrders(peers, artifacts, (service) =>
    exportImage(artifacts, engines.images, service),
  );
  const shared = { peers, artifacts, inventory, carryOut };
  const keeper = new Keeper({ ...shared, local, log: parts.log, locate: survey.locate });
  const folders = new Folders({
    folder: join(runtimeFolder(parts.settings.dataDir), "folders"),
    artifacts,
    keeper,
    containers: () => local.node.worker.unfinished.map(({ container }) => container),
    knowsTasks: () => local.node.worker.hasFullSet,
    log: parts.log,
  });
  return {
    keeper,
    folders,
    askEdits: peers.question(EDITS, (asked, { signal }) => folders.checkEdits(asked, signal)),
    registries: imageResolver(peers, { ...parts, local, survey: survey.copies, artifacts }),
    uploads: new Uploads(artifacts, peers.self),
    images: new Catalog({ ...shared, keeper }),
    supply: imageSupply(artifacts, (...asked) => keeper.provide(...asked)),
    start: startingAll(artifacts, keeper, folders),
  };
}

const TokenShape = z.object({ clusterId: z.string(), joinSecret: z.string() });

function tokenView(body: unknown, isForWorkers: boolean): { token: string } {
  const { clusterId, joinSecret } = TokenShape.parse(body);
  const secret = new Uint8Array(Buffer.from(joinSecret, "base64url"));
  const token = { clusterId, secret };
  return { token: formatToken(isForWorkers ? workerTokenOf(token) : token) };
}
