import { once } from "node:events";
import { statSync } from "node:fs";
import { get, type IncomingMessage } from "node:http";
import type { ServerHttp2Stream } from "node:http2";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { HealthView } from "../../../contract/local.ts";
import { codeOf, orNull } from "../../../lib/errors.ts";
import { parseAnswer } from "../../boundary.ts";
import { defaultSockets } from "../../client/endpoint-sources.ts";
import { reasonOf } from "../../client/faults.ts";
import { ownSocket } from "../../client/own-socket.ts";
import { BRIDGE_EXIT, ERROR_HEADER, GREETING, serverSession, wireOf } from "../../ssh/protocol.ts";

/** A node that is silent for this long hangs, and the command should try another one. */
const HEALTH_MS = 5_000;

/**
 * `orch ssh-bridge [PATH]`, which a command on another computer starts through ssh. It connects
 * stdin and stdout with this machine's node until stdin ends. `path` is a socket or a data folder.
 */
export async function runBridge(path: string | undefined): Promise<never> {
  const { socketPath, cluster } = await findNode(
    path === undefined ? defaultSockets() : [socketAt(path)],
  );
  process.stdout.write(`\n${GREETING}${cluster}\n`);
  const wire = wireOf(process.stdin, process.stdout);
  const session = serverSession(wire);
  session.on("stream", (stream) => void relay(stream, socketPath));
  await Promise.race([once(session, "close"), once(wire, "close")]).catch(() => undefined);
  return process.exit(0);
}

function socketAt(path: string): string {
  // If this fails, connecting fails for the same reason.
  return orNull(() => (statSync(path).isDirectory() ? join(path, "orch.sock") : path)) ?? path;
}

/** The first socket on which a node answers. Ends the process if there is none. */
async function findNode(
  paths: readonly string[],
): Promise<{ readonly socketPath: string; readonly cluster: string }> {
  const failures: string[] = [];
  let isForbidden = false;
  for (const socketPath of paths) {
    try {
      return { socketPath, cluster: await clusterAt(socketPath) };
    } catch (error) {
      isForbidden ||= ["EACCES", "EPERM"].includes(codeOf(error) ?? "");
      const reason = codeOf(error) === "ABORT_ERR" ? "no answer in time" : reasonOf(error);
      failures.push(`${socketPath} (${reason})`);
    }
  }
  process.stderr.write(`\n${failures.join(", ")}\n`);
  return process.exit(isForbidden ? BRIDGE_EXIT.notAllowed : BRIDGE_EXIT.noNode);
}

async function clusterAt(path: string): Promise<string> {
  const signal = AbortSignal.timeout(HEALTH_MS);
  const options = { socketPath: ownSocket(path), path: "/healthz", agent: false, signal };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get(options, resolve).on("error", reject);
  });
  if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}`);
  return parseAnswer<HealthView>(await text(response)).cluster;
}

/** Connects one stream with the node. Never rejects. */
async function relay(stream: ServerHttp2Stream, path: string): Promise<void> {
  stream.on("error", () => undefined);
  let socket: Socket;
  try {
    socket = connect({ path: ownSocket(path), allowHalfOpen: true });
    await once(socket, "connect");
  } catch (error) {
    const headers = { ":status": 502, [ERROR_HEADER]: codeOf(error) ?? "" };
    if (!stream.closed) stream.respond(headers, { endStream: true });
    return;
  }
  socket.on("error", () => undefined);
  if (stream.closed) return void socket.destroy();
  stream.respond({ ":status": 200 });
  stream.pipe(socket).pipe(stream);
  stream.once("close", () => socket.destroySoon());
  // A node may refuse an upload and hang up. Its answer must still arrive.
  socket.once("close", () => stream.end().resume());
}
