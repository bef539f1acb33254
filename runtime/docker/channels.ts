import { basename } from "node:path";
import { Duplex, Readable } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import type Docker from "dockerode";
import { z } from "zod";
import type { ChannelInput, ChannelOutput } from "../../lib/channel.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { parseJson } from "../../lib/json.ts";
import { feed } from "../channel/input.ts";
import { connectPort, joinSocket } from "../channel/tcp.ts";
import type { ChannelRequest } from "../engine.ts";
import { CALL_MS, isPaused, statusOf, textOf, withTimeout } from "./client.ts";
import { signalCommand } from "./exec-signal.ts";
import { connectInner } from "./inner-port.ts";

/** How often to poll for a command's exit after its output has ended. */
const EXIT_MS = 20;
/** Twice the default of `max_pause`. */
const PAUSE_MS = { longest: 10_000, look: 100 } as const;
const HEADER_BYTES = 8;
const STDERR = 2;
/** These bits of a file's mode, as Go writes it, say that it is a folder or a symbolic link. */
const [GO_FOLDER, GO_LINK] = [2 ** 31, 2 ** 27];

type Output = AsyncGenerator<ChannelOutput, void, undefined>;
type Input = AsyncIterable<ChannelInput>;

/** Opens a channel to a container: see `Driver.open`. Throws the client's errors. */
export function openChannel(
  container: Docker.Container,
  request: ChannelRequest,
  input: Input,
  signal: AbortSignal,
): Output {
  switch (request.kind) {
    case "exec":
      return exec(container, request, input, signal);
    case "attach":
      return attach(container, input, signal);
    case "copy-from":
      return copyFrom(container, request.path, signal);
    case "copy-to":
      return copyTo(container, request.path, input, signal);
    case "connect":
      return connect(container, request.port, input, signal);
  }
}

/** A copy or backup pauses a container at a moment that the user cannot know. */
async function outlastingPause<Result>(
  signal: AbortSignal,
  call: (limit: AbortSignal) => Promise<Result>,
): Promise<Result> {
  for (const endMs = performance.now() + PAUSE_MS.longest; ;) {
    try {
      return await withTimeout(CALL_MS, call);
    } catch (error) {
      if (!isPaused(error) || performance.now() >= endMs) throw error;
      await delay(PAUSE_MS.look, undefined, { signal });
    }
  }
}

async function* exec(
  container: Docker.Container,
  request: Extract<ChannelRequest, { kind: "exec" }>,
  input: Input,
  signal: AbortSignal,
): Output {
  const { command, environment, user, workingDir, terminal } = request;
  const hasTerminal = terminal !== null;
  const running = await outlastingPause(signal, (abortSignal) =>
    container.exec({
      Cmd: [...command],
      Env: [...environment],
      ...(user === null ? {} : { User: user }),
      ...(workingDir === null ? {} : { WorkingDir: workingDir }),
      AttachStdin: true,
      AttachStdout: true,
      AttachStderr: true,
      Tty: hasTerminal,
      ...(terminal === null ? {} : { ConsoleSize: [terminal.rows, terminal.columns] }),
      abortSignal,
    }),
  );
  const socket = await hijacked(() =>
    running.start({ hijack: true, stdin: true, Tty: hasTerminal }),
  );
  const resize = async (size: { rows: number; columns: number }): Promise<void> => {
    await withTimeout(CALL_MS, () => running.resize({ h: size.rows, w: size.columns }));
  };
  let hasEnded = false;
  const close = (): void => {
    if (!hasEnded) void signalCommand(container, running, "SIGHUP");
    hasEnded = true;
    socket.destroy();
  };
  signal.addEventListener("abort", close, { once: true });
  try {
    signal.throwIfAborted();
    if (terminal !== null) await resize(terminal).catch(() => undefined);
    yield { kind: "started", hasTerminal, file: null };
    void feed(input, socket, (message) =>
      message.kind === "resize"
        ? resize(message)
        : signalCommand(container, running, message.signal),
    );
    yield* outputOf(socket, hasTerminal);
    const code = await exitCode(running, signal);
    hasEnded = true;
    yield { kind: "exit", code };
  } finally {
    signal.removeEventListener("abort", close);
    close();
  }
}

/** Waits until the command has ended, because its output may end earlier. */
export async function exitCode(command: Docker.Exec, signal: AbortSignal): Promise<number> {
  for (;;) {
    const { Running, ExitCode } = await withTimeout(CALL_MS, () => command.inspect());
    if (!Running && ExitCode !== null) return ExitCode;
    await delay(EXIT_MS, undefined, { signal });
  }
}

async function* attach(container: Docker.Container, input: Input, signal: AbortSignal): Output {
  const { Config } = await withTimeout(CALL_MS, () => container.inspect()).catch(
    (error: unknown) => {
      // An engine lists a container while it still creates it. `orch task run` then tries again.
      if (statusOf(error) !== 404) throw error;
      throw new OrchError(fault("not-found", "The task has no container yet", ""), error);
    },
  );
  const all = { stream: true, stdin: Config.OpenStdin, stdout: true, stderr: true };
  const socket = await hijacked(() => container.attach({ ...all, hijack: true }));
  const close = (): void => {
    socket.destroy();
  };
  signal.addEventListener("abort", close, { once: true });
  try {
    signal.throwIfAborted();
    yield { kind: "started", hasTerminal: Config.Tty, file: null };
    void feed(input, socket, async (message) => {
      if (message.kind === "signal") await container.kill({ signal: message.signal });
      else await container.resize({ h: message.rows, w: message.columns });
    });
    yield* outputOf(socket, Config.Tty);
    yield { kind: "exit", code: await endOf(container) };
  } finally {
    signal.removeEventListener("abort", close);
    socket.destroy();
  }
}

/** The exit code of a container whose output has ended; 0 if only the client has detached. */
async function endOf(container: Docker.Container): Promise<number> {
  // The engine may close the output shortly before it notices that the container has exited.
  for (let tries = 0; tries < 20; tries += 1) {
    const { State } = await withTimeout(CALL_MS, () => container.inspect());
    if (!State.Running) return State.ExitCode;
    await delay(EXIT_MS);
  }
  return 0;
}

/** Makes a call that hands its connection over to the caller. */
export async function hijacked(call: () => Promise<unknown>): Promise<Duplex> {
  const socket = await withTimeout(CALL_MS, call);
  if (socket instanceof Duplex) return socket;
  throw new Error("its answer is not a connection");
}

/** Yields what a container or a command prints. With a terminal, the engine sends it unchanged. */
export async function* outputOf(socket: Duplex, hasTerminal: boolean): Output {
  let buffer: Buffer = Buffer.alloc(0);
  for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
    if (!Buffer.isBuffer(chunk)) continue;
    if (hasTerminal) {
      yield { kind: "stdout", data: chunk };
      continue;
    }
    buffer = buffer.length === 0 ? chunk : Buffer.concat([buffer, chunk]);
    while (buffer.length >= HEADER_BYTES) {
      const end = HEADER_BYTES + buffer.readUInt32BE(4);
      if (buffer.length < end) break;
      const kind = buffer[0] === STDERR ? "stderr" : "stdout";
      if (end > HEADER_BYTES) yield { kind, data: buffer.subarray(HEADER_BYTES, end) };
      buffer = buffer.subarray(end);
    }
  }
}

async function* copyFrom(container: Docker.Container, path: string, signal: AbortSignal): Output {
  const found = await lookAt(container, path);
  if (found === null) throw noPath(path);
  const archive = await withTimeout(CALL_MS, () =>
    container.getArchive({ path, abortSignal: signal }),
  );
  yield { kind: "started", hasTerminal: false, file: found.isFolder ? "folder" : "file" };
  for await (const chunk of archive) yield { kind: "stdout", data: Buffer.from(chunk) };
  yield { kind: "exit", code: 0 };
}

async function* copyTo(
  container: Docker.Container,
  path: string,
  input: Input,
  signal: AbortSignal,
): Output {
  const asked = await lookAt(container, path);
  // The engine unpacks only into real folders, so find out where a symbolic link leads.
  const target =
    asked !== null && asked.link !== ""
      ? resolved(path, asked.link)
      : path.replace(/(.)\/+$/u, "$1");
  const found = asked !== null && asked.link !== "" ? await lookAt(container, target) : asked;
  const folder = found?.isFolder ? target : (/^(.*)\/[^/]*$/u.exec(target)?.[1] ?? "") || "/";
  if (!found?.isFolder && (await lookAt(container, folder)) === null) throw noPath(folder);
  yield {
    kind: "started",
    hasTerminal: false,
    file: found === null ? null : found.isFolder ? "folder" : "file",
    ...(basename(target) === basename(path) ? {} : { name: basename(target) }),
  };
  await container.putArchive(Readable.from(stdinOf(input), { objectMode: false }), {
    path: folder,
    noOverwriteDirNonDir: "true",
    abortSignal: signal,
  });
  yield { kind: "exit", code: 0 };
}

function resolved(path: string, link: string): string {
  return link.startsWith("/") ? link : `${path.replace(/\/+$/u, "").replace(/[^/]*$/u, "")}${link}`;
}

async function* stdinOf(input: Input): AsyncGenerator<Uint8Array, void, undefined> {
  for await (const message of input) {
    if (message.kind === "stdin-end") return;
    if (message.kind === "stdin") yield message.data;
  }
  throw new Error("the client has gone");
}

const pathStat = z.object({ mode: z.number(), linkTarget: z.string() });

/** Describes the file or folder at a path in a container. Null if the path does not exist. */
async function lookAt(
  container: Docker.Container,
  path: string,
): Promise<{ readonly isFolder: boolean; readonly link: string } | null> {
  try {
    const answer: unknown = await withTimeout(CALL_MS, () => container.infoArchive({ path }));
    const { headers } = z.object({ headers: z.record(z.string(), z.unknown()) }).parse(answer);
    const header = String(headers["x-docker-container-path-stat"]);
    const stat = pathStat.parse(parseJson(Buffer.from(header, "base64").toString()));
    const isLink = Math.floor(stat.mode / GO_LINK) % 2 === 1;
    return { isFolder: stat.mode >= GO_FOLDER, link: isLink ? stat.linkTarget : "" };
  } catch (error) {
    if (statusOf(error) === 404) return null;
    throw error;
  }
}

function noPath(path: string): OrchError {
  return new OrchError(fault("not-found", `The container has no file or folder ${path}`, ""));
}

async function* connect(
  container: Docker.Container,
  port: number,
  input: Input,
  signal: AbortSignal,
): Output {
  const inspected = await withTimeout(CALL_MS, () => container.inspect());
  const { Id: id, State } = inspected;
  const socket = await connectPort(
    addressOf(inspected, port),
    `port ${port} of the container`,
    signal,
  ).catch(async (error: unknown) => {
    const inner = await connectInner({ id, pid: State.Pid }, port);
    if (inner === null) throw error;
    inner.allowHalfOpen = true;
    return inner;
  });
  yield* joinSocket(socket, input, signal);
}

/** Where a port of a container can be reached from this machine. */
function addressOf(
  { NetworkSettings, HostConfig }: Docker.ContainerInspectInfo,
  port: number,
): { host: string; port: number } {
  const [published] = NetworkSettings.Ports[`${port}/tcp`] ?? [];
  if (published !== undefined) {
    // A container's own address is unreachable if the engine is rootless or runs on a separate
    // machine.
    const host = /^(0\.0\.0\.0|::|)$/u.test(published.HostIp) ? "127.0.0.1" : published.HostIp;
    return { host, port: Number(published.HostPort) };
  }
  const addresses = Object.values(NetworkSettings.Networks).map((network) => network.IPAddress);
  const own =
    HostConfig.NetworkMode === "host" ? "127.0.0.1" : addresses.find((address) => address !== "");
  if (own !== undefined) return { host: own, port };
  const message = `Cannot connect to port ${port}: the container has no network`;
  throw new OrchError(fault("engine-refused", message, ""));
}

/** Turns an error of the client into the reason why a channel cannot be opened or broke. */
export function channelFault(error: unknown): OrchError {
  if (error instanceof OrchError) return error;
  const status = statusOf(error);
  const text = textOf(error);
  const isRefusal = status !== null && status < 500;
  return new OrchError(
    fault(
      isRefusal ? "engine-refused" : "engine-unavailable",
      `The container engine refuses: ${text}`,
      isRefusal ? "" : "Check with `docker info` on the task's node that the engine is running.",
    ),
    error,
  );
}
