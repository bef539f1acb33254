import { createServer, type Socket } from "node:net";
import { randomInt, randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { Session } from "node:inspector/promises";
import { arch, platform } from "node:os";
import { join } from "node:path";
import { performance, type EventLoopUtilization } from "node:perf_hooks";
import { OrchError } from "../../lib/errors.ts";
import { encodeHello, identityFrom } from "../../node/network/admission.ts";
import { Peers } from "../../node/network/peers/peers.ts";
import { serveSnapshots } from "../../node/features/streams/snapshots.ts";
import { bootstrap } from "../../node/core/bootstrap.ts";
import { LOG_BOUNDS, MEMBER_BOUNDS } from "../../node/core/timing.ts";
import type { Request, Response } from "../../node/core/request.ts";
import { openDataDir } from "../../node/storage/data-dir.ts";
import { openDisk } from "../../node/storage/disk.ts";
import { type DataDir, KEY_FILE } from "../../node/storage/layout.ts";
import { epochMs } from "../../runtime/clock.ts";
import { digestOf } from "../../node/network/member-digest.ts";
import { memberKeyOf, newClusterId, newSecret } from "../../node/network/cluster-id.ts";
import { NodeLoop } from "../../node/event-loop.ts";
import { orchVersion } from "../../runtime/installation.ts";
import { WatchdogClient } from "../../runtime/lease-watchdog/client.ts";
import { Engines } from "../../runtime/engines.ts";
import { loadIdentityKey, nodeIdOf } from "../../node/network/libp2p/identity.ts";
import { requestJoin } from "../../node/network/libp2p/join.ts";
import { createNetwork } from "../../node/network/libp2p/libp2p.ts";
import { isIgnorableNetworkError } from "../../node/network/libp2p/ignorable-errors.ts";
import { formatToken, parseToken } from "../../node/network/libp2p/token.ts";
import { tendHeap } from "../../node/machine/heap.ts";
import { usageMeter } from "../../node/machine/usage.ts";
import {
  afterWrite,
  type Disk,
  type DiskImage,
  EMPTY_DISK,
  NO_WRITE,
} from "../../node/core/ports/disk.ts";
import { SealingKey } from "../../node/features/secrets/sealing-key.ts";
import { Overlay } from "../../node/features/overlay/overlay.ts";
import { Vault } from "../../node/features/secrets/vault.ts";
import { FileStore } from "../../runtime/file-store.ts";
import { ClusterState } from "../../state/cluster.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import { admitWorkers, placeJobs } from "../scheduler/in-manager.ts";
import { encodeFrame, FRAME, KEY_BYTES, takeFrame } from "./frames.ts";
import type { NodeArguments, NodeAsk, NodeStatus, NodeWatched } from "./messages.ts";
import { median } from "./numbers.ts";
import { readQuery, writeCommand } from "./operations.ts";
import { Cutter, TurnWriter } from "./turn-writer.ts";
import { SocketRelay } from "../../node/api/docker/relay/relay.ts";

/**
 * A node like those of node/start.ts, with disk, event loop and libp2p, but without engines and
 * API. It passes requests of the load generator directly to the event loop, so that only the
 * consensus is measured.
 */

const REQUEST_MS = 10_000;
/**
 * The delay before a lost voter is replaced. It is so long that no voter is replaced during a
 * measurement, even if the shared disk slows down all nodes.
 */
const REPLACE_AFTER_MS = 600_000;

type Key = Awaited<ReturnType<typeof loadIdentityKey>>;

/** The times of durable writes since `watch`, in milliseconds. */
let writeTimes: number[] = [];

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}

for (const event of ["uncaughtException", "unhandledRejection"] as const) {
  process.on(event, (error: unknown) => {
    if (error instanceof Error && isIgnorableNetworkError(error)) return;
    say(error instanceof Error ? (error.stack ?? error.message) : String(error));
    process.exit(1);
  });
}
// End when the parent process has ended.
process.on("disconnect", () => process.exit(0));

const told = argumentsOf(process.argv[2]);
const driver = await start(told);
const port = await serve(driver);
answerParent(driver, port);
tendHeap();
process.send?.({ kind: "ready" });

function argumentsOf(text: string | undefined): NodeArguments {
  const value: NodeArguments = JSON.parse(text ?? "");
  return value;
}

async function start({
  name,
  dataDir,
  port: listen,
  join: peer,
}: NodeArguments): Promise<NodeLoop> {
  const version = orchVersion();
  const dir = await openDataDir(dataDir, version);
  const { disk } = await openDisk(dir);
  timeWrites(disk);
  const key = await loadIdentityKey(join(dir.path, KEY_FILE));
  const address = `/ip4/127.0.0.1/tcp/${listen}`;
  const facts: NodeFacts = {
    name,
    addresses: [address],
    datacenter: "dc1",
    labels: {},
    os: platform(),
    arch: arch(),
    resources: { cpuMilli: 1_000, memoryMib: 1_000, diskMib: 1_000 },
    drivers: [],
    diskPressure: null,
    engineId: null,
    publishAddress: "127.0.0.1",
    portRange: { first: 20_000, last: 32_000 },
    orchVersion: version,
    featureLevel: FEATURE_LEVEL,
    mayVote: true,
    mayWork: false,
  };
  const image = peer === null ? await found(disk, key, facts) : await enter(disk, key, facts, peer);
  return run(dir, disk, image, key, facts);
}

function timeWrites(disk: Disk): void {
  const write = disk.write.bind(disk);
  disk.write = async (data, featureLevel) => {
    const startMs = performance.now();
    await write(data, featureLevel);
    writeTimes.push(performance.now() - startMs);
  };
}

async function found(disk: Disk, key: Key, facts: NodeFacts): Promise<DiskImage> {
  const secrets = { clusterId: newClusterId(), joinSecret: newSecret(), memberSecret: newSecret() };
  const write = bootstrap(secrets, nodeIdOf(key), facts, epochMs());
  await disk.write(write);
  return afterWrite(EMPTY_DISK, write);
}

async function enter(
  disk: Disk,
  key: Key,
  facts: NodeFacts,
  { peer, token: text }: NonNullable<NodeArguments["join"]>,
): Promise<DiskImage> {
  const token = parseToken(text);
  if ("code" in token) throw new OrchError(token);
  const signal = AbortSignal.timeout(60_000);
  const { answer } = await requestJoin({ key, peer, token, hello: encodeHello(facts), signal });
  const identity = identityFrom(nodeIdOf(key), answer, token.secret, null);
  await disk.write({ ...NO_WRITE, identity });
  return { ...EMPTY_DISK, identity };
}

async function run(
  dir: DataDir,
  disk: Disk,
  image: DiskImage,
  key: Key,
  facts: NodeFacts,
): Promise<NodeLoop> {
  const { identity } = image;
  if (identity === null) throw new Error("a node that entered a cluster has an identity");
  const engines = new Engines("", []);
  const sealingKey = new SealingKey(dir.path);
  await sealingKey.create();
  const vault = new Vault(sealingKey, say);
  const made = new NodeLoop({
    reboot: () => undefined,
    config: {
      identity,
      start: randomInt(2 ** 48 - 1),
      facts,
      orchVersion: facts.orchVersion,
      logBounds: LOG_BOUNDS,
      memberBounds: MEMBER_BOUNDS,
      replaceAfterMs: REPLACE_AFTER_MS,
      massFailurePercent: 100,
      calendar: () => null,
      leaseUntilMs: 0,
      newJoinSecret: newSecret,
      memberKeyOf,
      digestOf,
    },
    image,
    state: new ClusterState(),
    disk,
    engines,
    files: new FileStore(dir.path, (job, file) => vault.content(job, file)),
    vault,
    watchdog: new WatchdogClient({ folder: dir.path, docker: null, now: epochMs, log: say }),
    relay: new SocketRelay(dir.path),
    overlay: new Overlay({
      node: identity.node,
      dataDir: dir.path,
      settings: { overlay: false, listen: [], driver: null, publish: "" },
      log: say,
    }),
    measure: usageMeter(dir.path),
    fatal: (reason) => {
      say(JSON.stringify(reason));
      process.exit(1);
    },
    left: () => process.exit(0),
    log: say,
  });
  const network = await createNetwork({
    key,
    listen: [...facts.addresses],
    announce: [],
    log: say,
    discover: null,
    events: {
      ...made.handlers(),
      onDialable: () => {},
      onBulk: (...call) => peers.serve(...call),
      onChannel: (...call) => peers.serveChannel(...call),
    },
  });
  const peers: Peers = new Peers(made, network);
  vault.begin(peers, made.node);
  serveSnapshots(peers, disk);
  peers.complete();
  made.start(network);
  return made;
}

async function serve(to: NodeLoop): Promise<number> {
  const server = createServer({ noDelay: true }, (socket) => answerClients(to, socket));
  await new Promise<void>((resolve) => {
    server.listen(0, "127.0.0.1", resolve);
  });
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("no port");
  return address.port;
}

function answerClients(to: NodeLoop, socket: Socket): void {
  const writer = new TurnWriter(socket);
  const cutter = new Cutter((bytes) =>
    takeFrame(bytes, (id, kind, body) => {
      void to.request(requestOf(kind, body), REQUEST_MS).then((response) => {
        const done = response.kind === "ok";
        writer.add(encodeFrame(id, done ? FRAME.ok : FRAME.refused, bodyOf(kind, response)));
      });
    }),
  );
  socket.on("data", (chunk: Buffer) => cutter.push(chunk));
  socket.on("error", () => undefined);
}

function requestOf(kind: number, body: Buffer): Request {
  const key = body.toString("latin1", 0, KEY_BYTES);
  if (kind === FRAME.read) return { kind: "read", query: readQuery(key), stale: false };
  const command = writeCommand(key, body.subarray(KEY_BYTES));
  return { kind: "write", isByAdmin: true, key: randomUUID(), command };
}

const NOTHING = Buffer.alloc(0);

function bodyOf(kind: number, response: Response): Buffer {
  if (kind !== FRAME.read || response.kind === "refused") return NOTHING;
  return Buffer.from(JSON.stringify(response.body));
}

function answerParent(of: NodeLoop, at: number): void {
  let session: Session | null = null;
  let before: EventLoopUtilization = performance.eventLoopUtilization();
  process.on("message", (ask: NodeAsk) => {
    void (async () => {
      switch (ask.kind) {
        case "status":
          process.send?.(statusOf(of, at));
          return;
        case "admit":
          process.send?.(await admitWorkers(of, ask.workers));
          return;
        case "place":
          process.send?.(await placeJobs(of, ask.jobs));
          return;
        case "watch":
          if (ask.profile) {
            session = new Session();
            session.connect();
            await session.post("Profiler.enable");
            await session.post("Profiler.setSamplingInterval", { interval: 1_000 });
            await session.post("Profiler.start");
          }
          before = performance.eventLoopUtilization();
          writeTimes = [];
          process.send?.({});
          return;
        case "watched": {
          const { utilization } = performance.eventLoopUtilization(before);
          const writeP50Ms = median(writeTimes);
          const watched: NodeWatched = { utilization, writes: writeTimes.length, writeP50Ms };
          if (session !== null && ask.profile !== null) {
            const { profile } = await session.post("Profiler.stop");
            writeFileSync(ask.profile, JSON.stringify(profile));
            session.disconnect();
            session = null;
          }
          process.send?.(watched);
          return;
        }
      }
    })();
  });
}

function statusOf(of: NodeLoop, at: number): NodeStatus {
  const { role, voters, ready } = of.node.local();
  const { clusterId, joinSecret } = of.node.replica.state;
  const secret = new Uint8Array(Buffer.from(joinSecret, "base64url"));
  const leads = role === "leader" && of.node.isManager;
  const token = joinSecret === "" ? "" : formatToken({ clusterId, secret });
  return { port: at, token, leads, voters: voters.length, ready };
}
