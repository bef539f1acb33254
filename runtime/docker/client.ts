import { readFileSync } from "node:fs";
import { Agent } from "node:http";
import { Agent as TlsAgent } from "node:https";
import { join } from "node:path";
import { inspect } from "node:util";
import Docker from "dockerode";
import type { Fault } from "../../lib/errors.ts";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { isLine } from "../../state/names.ts";
import { type EngineAddress, LOOP_HEADER, nameOf } from "./address.ts";
import { pollList } from "./poll.ts";

/**
 * The time limit for most calls to an engine. Slower calls, such as a pull, have their own limits.
 */
export const CALL_MS = 15_000;

export interface FoundDocker {
  readonly address: EngineAddress;
  /** The id that the engine gave itself. Null if it has none, as with Podman. */
  readonly id: string | null;
  readonly version?: string;
}

/**
 * Asks an engine for its containers and its id. Throws the client's error if it does not answer
 * each question within `limitMs`. An engine that hangs may still answer a simple ping.
 *
 * If the engine is `known`, it is not asked for its id again. That answer is expensive, and it
 * takes many seconds while a pull waits for a name server.
 */
export async function askEngine(
  address: EngineAddress,
  limitMs: number,
  known?: FoundDocker,
): Promise<FoundDocker> {
  const containers: unknown = await withTimeout(limitMs, async (abortSignal) => {
    const polled = known && (await pollList(address, "/containers/json?limit=1", abortSignal));
    return polled ?? connectMarked(address).listContainers({ limit: 1, abortSignal });
  });
  if (!Array.isArray(containers)) throw new Error("its answer is not a list of containers");
  if (known !== undefined) return known;
  const client = connectMarked(address);
  // Podman invents a new id for each answer, and starts several programs to describe itself.
  if (await isPodman(client, limitMs)) return { address, id: null };
  // The engine has shown that it works. On a slow machine this answer takes far longer than those.
  const info: unknown = await withTimeout(Math.max(limitMs, 2 * CALL_MS), () => client.info());
  const version = lineIn(info, "ServerVersion");
  return { address, id: lineIn(info, "ID"), ...(version === null ? {} : { version }) };
}

function connectMarked(address: EngineAddress): Docker {
  const client = connect(address);
  Object.assign(client.modem, { headers: { [LOOP_HEADER]: "1" } });
  return client;
}

const podmans = new WeakMap<Docker, boolean>();

/** Whether the engine is Podman. Each client asks only once. Throws the client's errors. */
export async function isPodman(client: Docker, limitMs: number = CALL_MS): Promise<boolean> {
  const known = podmans.get(client);
  if (known !== undefined) return known;
  const found = await withTimeout(limitMs, (abortSignal) => {
    // Only Podman has this path. Requesting it is cheap, unlike asking for the version.
    const request = {
      path: "/libpod/_ping",
      method: "GET",
      statusCodes: { 200: true },
      abortSignal,
    };
    return new Promise<boolean>((resolve, reject) => {
      client.modem.dial(request, (error, answer) => {
        if (error !== null && statusOf(error) === null) reject(error);
        else resolve(Buffer.isBuffer(answer) && answer.toString() === "OK");
      });
    });
  });
  podmans.set(client, found);
  return found;
}

function lineIn(info: unknown, field: string): string | null {
  const text: unknown = typeof info === "object" && info !== null ? Reflect.get(info, field) : null;
  return typeof text === "string" && text !== "" && isLine(text) ? text : null;
}

/**
 * Creates a client for an engine. The client connects when it is first used. Throws OrchError
 * `engine-unavailable` if the certificates cannot be read.
 */
export function connect(address: EngineAddress): Docker {
  if (address.kind === "socket") {
    // Without its own Agent, the client would reuse connections. A call on an old connection would
    // fail if the engine has restarted.
    const options = {
      socketPath: address.path,
      host: undefined,
      protocol: "http" as const,
      agent: opaque(new Agent()),
    };
    return new Docker(options);
  }
  const { host, port, certFolder } = address;
  if (certFolder === null) {
    const options = { host, port, protocol: "http" as const, agent: opaque(new Agent()) };
    return new Docker(options);
  }
  try {
    const [ca, cert, key] = ["ca.pem", "cert.pem", "key.pem"].map((name) =>
      readFileSync(join(certFolder, name)),
    );
    const options = {
      host,
      port,
      protocol: "https" as const,
      ca,
      cert,
      key,
      agent: opaque(new TlsAgent()),
    };
    return new Docker(options);
  } catch (error) {
    throw new OrchError(
      fault(
        "engine-unavailable",
        `Cannot read the certificates for ${nameOf(address)} in ${certFolder}: ${textOf(error)}`,
        "Set DOCKER_CERT_PATH to the folder with ca.pem, cert.pem and key.pem.",
      ),
      error,
    );
  }
}

/**
 * Hides an agent's content from `inspect`. For every call, the client formats its agent with all
 * open sockets for a debug message, even if debugging is off. With hundreds of open calls, this
 * would block the node for seconds.
 */
function opaque(agent: Agent): Agent {
  return Object.assign(agent, { [inspect.custom]: () => "Agent" });
}

/** Makes one call to the engine. The call fails if there is no answer within `limitMs`. */
export async function withTimeout<T>(
  limitMs: number,
  call: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const limit = new AbortController();
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => {
      reject(new Error(`no answer within ${limitMs / 1000} s`));
      limit.abort();
    }, limitMs);
  });
  try {
    // Stop waiting after `limitMs`, even if aborting the call has no effect. The client does not
    // notice if the engine dies during an answer.
    return await Promise.race([call(limit.signal), late]);
  } finally {
    clearTimeout(timer);
  }
}

/** Returns the HTTP status of an engine's error, or null if the engine did not answer. */
export function statusOf(error: unknown): number | null {
  const status = error instanceof Error && "statusCode" in error ? error.statusCode : null;
  return typeof status === "number" ? status : null;
}

/** Whether the engine has refused a command because its container is paused. */
export function isPaused(error: unknown): boolean {
  return statusOf(error) === 409 && /\bis paused\b/u.test(textOf(error));
}

/** Returns the engine's own error message, without the text that the client adds to it. */
export function textOf(error: unknown): string {
  const text = messageOf(error);
  const json: unknown = error instanceof Error && "json" in error ? error.json : null;
  if (
    typeof json === "object" &&
    json !== null &&
    "message" in json &&
    typeof json.message === "string"
  ) {
    return json.message.trim();
  }
  return text.replace(/^\(HTTP code \d+\) [^-]*- /u, "").trim();
}

/** Returns the fault for an engine that does not answer, or cannot do something at the moment. */
export function unavailable(address: EngineAddress, what: string, error: unknown): Fault {
  return fault(
    "engine-unavailable",
    `The container engine at ${nameOf(address)} cannot ${what} now: ${textOf(error)}`,
    "Check with `docker info` on that node that the engine is running.",
    { engine: nameOf(address) },
  );
}
