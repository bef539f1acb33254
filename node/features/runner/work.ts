import { addAbortListener, once } from "node:events";
import { mkdir, mkdtempDisposable, rm, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { Duplex, PassThrough } from "node:stream";
import { createZstdDecompress } from "node:zlib";
import type { RunnerSettings } from "../../../contract/runner.ts";
import { spawnTied } from "../../../io/tied.ts";
import { assert } from "../../../lib/assert.ts";
import { decodeInput, encodeOutput, FRAME_BYTES } from "../../../lib/channel.ts";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import type { Program } from "../../../lib/programs.ts";
import type { EngineAddress } from "../../../runtime/docker/address.ts";
import { TOP, unpackEntries } from "../../../runtime/folder-archive.ts";
import { programFile } from "../../../runtime/installation.ts";
import { nameNeed } from "../../../state/access/grants.ts";
import { isLoginName, LOGIN_PREFIX } from "../../../state/names.ts";
import type { LocalNode } from "../../local-node.ts";
import { isSsh } from "../git/address.ts";
import { checkOut } from "../git/checkout.ts";
import { machineEnvironment, MEMORY_FOLDER } from "../git/remote.ts";
import type { Vault } from "../secrets/vault.ts";
import { limitBuilds, trimCaches, watchDisks } from "./limits.ts";
import type { RunnerRequest } from "./request.ts";
import { credentialsFor } from "../../../runtime/docker/images/credentials.ts";

/* Runs the command line as a process beside the node, with the rights of a token. */

type Messages = AsyncIterable<Uint8Array>;
type Say = (stream: "stdout" | "stderr", line: string) => void;

export interface RunnerParts {
  readonly loop: Pick<LocalNode, "node">;
  readonly settings: { readonly dataDir: string };
  readonly docker: () => EngineAddress | null;
  readonly vault: Pick<Vault, "login">;
  readonly ensureProgram: (program: Program, signal: AbortSignal) => Promise<void>;
  readonly log: (line: string) => void;
}

const WORK_MS = 3_600_000;
const MAX_LINE = 4_000;
/** If the caller reads slower than a build prints, lines beyond these are dropped. */
const MAX_UNSENT_LINES = 5_000;

/** A node does one piece of work at a time, so that its limits hold for all builds together. */
let turn: Promise<unknown> = Promise.resolve();
let open = 0;

export async function* carryOut(
  parts: RunnerParts,
  request: RunnerRequest,
  input: Messages,
  given: AbortSignal,
): Messages {
  const { isWorker } = parts.loop.node;
  const [engine, { name }] = [parts.docker(), parts.loop.node.local()];
  if (isWorker || engine?.kind !== "socket") {
    const why = isWorker ? "it is a worker" : "it has no Docker on its own machine";
    throw new OrchError(fault("engine-unavailable", `${name} cannot build, because ${why}`, ""));
  }
  const output = new PassThrough({ objectMode: true, highWaterMark: MAX_UNSENT_LINES });
  const say: Say = (kind, line) => {
    const data = Buffer.from(`${kind === "stderr" ? line.slice(0, MAX_LINE) : line}\n`);
    for (let at = 0; at < data.length; at += FRAME_BYTES)
      if (kind === "stdout" || !output.writableNeedDrain)
        output.write(encodeOutput({ kind, data: data.subarray(at, at + FRAME_BYTES) }));
  };
  const ended = new AbortController();
  const signal = AbortSignal.any([given, ended.signal, AbortSignal.timeout(WORK_MS)]);
  const env = { ...machineEnvironment(), DOCKER_HOST: `unix://${engine.path}` };
  if (open++ > 0) say("stderr", `Waiting for another build on ${name}`);
  const done = turn.then(() => run(parts, request, { input, say, env, signal }));
  turn = done
    .catch((error: unknown) => say("stdout", JSON.stringify({ fault: reasonOf(error, name) })))
    .then(() => {
      open--;
      output.end();
      return trimCaches(folderOf(parts), env);
    })
    .catch((error: unknown) => parts.log(`Cannot trim the builds' cache: ${messageOf(error)}`));
  try {
    yield encodeOutput({ kind: "started", hasTerminal: false, file: null });
    yield* output.iterator({ destroyOnReturn: false });
    yield encodeOutput({ kind: "exit", code: 0 });
  } finally {
    ended.abort();
    output.resume();
  }
}

function reasonOf(error: unknown, node: string): OrchError["fault"] {
  if (error instanceof OrchError) return error.fault;
  return error instanceof Error && error.name === "TimeoutError"
    ? fault("too-large", `The build on ${node} has taken more than an hour`, "")
    : fault("data-unwritable", `The build on ${node} has ended: ${messageOf(error)}`, "");
}

function folderOf({ settings }: RunnerParts): string {
  return resolve(settings.dataDir, "builds");
}

interface Turn {
  readonly input: Messages;
  readonly say: Say;
  readonly env: NodeJS.ProcessEnv;
  readonly signal: AbortSignal;
}

async function run(parts: RunnerParts, request: RunnerRequest, given: Turn): Promise<void> {
  const [{ token, grants }, folder] = [request, folderOf(parts)];
  given.signal.throwIfAborted();
  await mkdir(folder, { recursive: true, mode: 0o700 });
  using disks = await watchDisks(folder, given.env);
  const signal = AbortSignal.any([given.signal, disks.signal]);
  await using home = await mkdtempDisposable(join(MEMORY_FOLDER, "orch-build-"));
  await writeFile(join(home.path, "config.json"), JSON.stringify(await loginsFor(parts, grants)));
  const limits = await limitBuilds((line) => given.say("stderr", line));
  try {
    const files = await filesFor(parts, request, { ...given, signal });
    const env = {
      ...given.env,
      HOME: home.path,
      DOCKER_CONFIG: home.path,
      TMPDIR: join(folder, "upload"),
      ORCH_HOST: `unix://${resolve(parts.settings.dataDir, "orch.sock")}`,
      ...(token !== null && { ORCH_TOKEN: token }),
    };
    await runCli({ ...files, grants, limits }, { ...given, env, signal });
  } finally {
    await rm(join(folder, "upload"), { recursive: true, force: true });
    signal.throwIfAborted();
  }
}

async function filesFor(
  parts: RunnerParts,
  { order }: RunnerRequest,
  { input, say, signal }: Turn,
): Promise<Pick<RunnerSettings, "root" | "work">> {
  const upload = join(folderOf(parts), "upload");
  await rm(upload, { recursive: true, force: true });
  await mkdir(upload);
  if (order.kind === "build") {
    await unpackEntries(
      Duplex.from(stdinOf(input)).compose(createZstdDecompress(), { signal }),
      upload,
    );
    return { root: join(upload, TOP), work: order };
  }
  const { access, of, ...work } = order;
  await parts.ensureProgram("git", signal);
  if (isSsh(access.url)) await parts.ensureProgram("ssh", signal);
  const root = join(folderOf(parts), "checkouts", of);
  say("stderr", `Fetching ${order.commit.slice(0, 8)} on ${parts.loop.node.local().name}`);
  const facts = await checkOut(root, order, access, signal);
  say("stdout", JSON.stringify(facts));
  return { root, work: { ...work, facts } };
}

async function* stdinOf(messages: Messages): Messages {
  // Leaving a loop over the messages would close the channel.
  const each = messages[Symbol.asyncIterator]();
  for (let next = await each.next(); next.done !== true; next = await each.next()) {
    const message = decodeInput(next.value);
    if (message.kind !== "stdin") return;
    yield message.data;
  }
}

async function runCli(settings: RunnerSettings, { say, env, signal }: Turn): Promise<void> {
  signal.throwIfAborted();
  const words = ["-n", "5", process.execPath, programFile("cli"), "runner"];
  const child = spawnTied("nice", words, { cwd: settings.root, env });
  using _ = addAbortListener(signal, () => child.kill("SIGKILL"));
  const socket = child.stdio[4];
  assert(socket instanceof Duplex, "a tied process has a socket");
  socket
    .on("error", () => undefined)
    .resume()
    .end(JSON.stringify(settings));
  child.stdin.end();
  for (const stream of ["stdout", "stderr"] as const)
    createInterface({ input: child[stream] }).on("line", (line) => say(stream, line));
  await once(child, "close");
  if (child.exitCode !== 0)
    throw new Error(`its process ended with ${child.exitCode ?? child.signalCode}`);
}

/** Docker uses a login for all of a registry, so a token needs a grant for all its images. */
async function loginsFor(
  { loop, vault }: RunnerParts,
  grants: readonly string[] | null,
): Promise<object> {
  const hosts = [...loop.node.replica.state.secrets.keys()]
    .filter(isLoginName)
    .map((name) => name.slice(LOGIN_PREFIX.length))
    .filter(
      (host) => !host.includes("/") && (!grants || nameNeed("image", `${host}/*`).isMetBy(grants)),
    );
  const auths: Record<string, object> = {};
  for (const host of hosts) {
    const found = await credentialsFor(host, await vault.login(host), process.env);
    if (found.kind !== "found") continue;
    const { serveraddress = host, username, password, ...tokens } = found.auth;
    const auth = username && Buffer.from(`${username}:${password}`).toString("base64");
    auths[serveraddress] = { ...tokens, auth };
  }
  return { auths };
}
