import { once } from "node:events";
import { lstatSync, renameSync, rmSync } from "node:fs";
import { get, type IncomingMessage } from "node:http";
import type { ClientHttp2Session, ClientHttp2Stream, ServerHttp2Stream } from "node:http2";
import { createServer, type Server, Socket } from "node:net";
import { text } from "node:stream/consumers";
import type { HealthView } from "../../../contract/local.ts";
import { sendSignal } from "../../../io/signals.ts";
import { parseAnswer } from "../../boundary.ts";
import { watchSilence } from "../../ssh/heartbeat.ts";
import { type Handover, KEEPER_FD, SHARED_SIGNALS } from "../../ssh/keeper.ts";
import {
  clientSession,
  ERROR_HEADER,
  GREETING,
  openStream,
  refusalOf,
  serverSession,
  wireOf,
  wireOver,
} from "../../ssh/protocol.ts";

/** The login ends this long after its last command. */
const IDLE_MS = 60_000;
/** An older login takes no new commands, so that a revoked key does not work for ever. */
const MAX_AGE_MS = 600_000;

/**
 * `orch ssh-keeper`, to which a command leaves its ssh. It passes the connections of that command
 * and of later ones to the bridge, and ends with ssh or when nobody has used it for a while.
 */
export async function runKeeper(): Promise<never> {
  const input = await text(process.stdin);
  // The command has ended during its login.
  if (input === "") process.exit(0);
  const handover = parseAnswer<Handover>(input);
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  const bridge = takeSsh(handover, end);
  process.once("SIGTERM", () => end());
  let commands = 0;
  let idle: NodeJS.Timeout | undefined;
  const count = (command: Socket): Socket => {
    commands += 1;
    clearTimeout(idle);
    return command.once("close", () => {
      if (--commands === 0) idle = setTimeout(end, IDLE_MS);
    });
  };
  const server = createServer((command) => void greet(count(command), bridge));
  const first = count(new Socket({ fd: KEEPER_FD.command })).on("error", () => undefined);
  if (handover.awaitsFirst) first.once("close", () => void offer(server, handover.socket));
  else await offer(server, handover.socket);
  serve(first, bridge, []);
  await ended;
  return process.exit(0);
}

function takeSsh({ sshPid, isBeating, unread }: Handover, onEnd: () => void): ClientHttp2Session {
  const stdin = new Socket({ fd: KEEPER_FD.stdin, readable: false });
  const stdout = new Socket({ fd: KEEPER_FD.stdout, writable: false });
  const stderr = new Socket({ fd: KEEPER_FD.stderr, writable: false }).on("error", onEnd);
  stdout.unshift(Buffer.from(unread, "base64"));
  watchSilence({ stdout, stderr }, isBeating, onEnd);
  // On a dead link, ssh does not end with its stdin. Once it has ended, its pid is no longer ours.
  process.once("exit", () => stdout.readableEnded || sendSignal(sshPid, SHARED_SIGNALS.stop));
  const wire = wireOf(stdout, stdin).once("close", onEnd);
  return clientSession(wire).on("error", onEnd).once("goaway", onEnd).once("close", onEnd);
}

/** Never rejects, because the first command must work without the socket. */
async function offer(server: Server, path: string): Promise<void> {
  const leftMs = MAX_AGE_MS - performance.now();
  if (leftMs <= 0) return;
  await publish(server, path).catch(() => server.close());
  setTimeout(() => server.close(), leftMs);
}

/** Takes the place of an earlier keeper, which goes on serving the commands that it has. */
async function publish(server: Server, path: string): Promise<void> {
  const draft = `${path}.${process.pid}`;
  await once(server.on("error", () => undefined).listen(draft), "listening");
  const { ino } = lstatSync(draft);
  renameSync(draft, path);
  process.once("exit", () => {
    if (lstatSync(path, { throwIfNoEntry: false })?.ino === ino) rmSync(path, { force: true });
  });
}

/**
 * Greets only when the node has answered, because the link may have died or the machine may have
 * joined another cluster. The command's first connection is opened in the same round trip.
 */
async function greet(command: Socket, bridge: ClientHttp2Session): Promise<void> {
  command.on("error", () => undefined);
  try {
    const [health, first] = [open(bridge), open(bridge)];
    const spares = [first];
    command.once("close", () => [health, ...spares].forEach(({ stream }) => stream.destroy()));
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      get({ path: "/healthz", createConnection: () => health.stream }, resolve).on("error", reject);
    });
    const { cluster } = parseAnswer<HealthView>(await text(response));
    if (response.statusCode !== 200 || command.destroyed) return void command.destroy();
    command.write(`\n${GREETING}${cluster}\n`);
    serve(command, bridge, spares);
  } catch {
    // The command then logs in itself, and learns what is wrong.
    command.destroy();
  }
}

interface Opened {
  readonly stream: ClientHttp2Stream;
  readonly refusal: Promise<string | null>;
}

function open(bridge: ClientHttp2Session): Opened {
  const stream = openStream(bridge);
  return { stream, refusal: refusalOf(stream) };
}

function serve(command: Socket, bridge: ClientHttp2Session, spares: Opened[]): void {
  serverSession(wireOver(command))
    .on("error", () => command.destroy())
    .on("stream", (near) => void relay(near, spares.pop() ?? open(bridge)));
}

/** Connects a stream of a command with one of the bridge. */
async function relay(near: ServerHttp2Stream, { stream: far, refusal }: Opened): Promise<void> {
  near.on("error", () => undefined);
  near.once("close", () => {
    if (!near.readableEnded) return void far.destroy();
    // If `close` waits for a write, Node.js can send empty frames until its memory is full.
    far.resume().end(() => far.close());
  });
  const code = await refusal;
  if (near.closed || near.destroyed) return;
  if (code !== null)
    return near.respond({ ":status": 502, [ERROR_HEADER]: code }, { endStream: true });
  near.respond({ ":status": 200 });
  near.pipe(far).pipe(near);
  far.once("close", () => near.end().resume());
}
