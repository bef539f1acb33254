import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { chmod, mkdir, readFile, readlink, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { IngressProblem } from "../../../../contract/ingress.ts";
import { runProgram } from "../../../../io/programs.ts";
import { sendSignal } from "../../../../io/signals.ts";
import { pollUntil } from "../../../../io/waits.ts";
import { fault, messageOf, OrchError } from "../../../../lib/errors.ts";
import { plain } from "../../../../lib/plain.ts";
import { findProcesses, killProcess } from "../../../../runtime/daemon/processes.ts";
import { runtimeFolder } from "../../../../runtime/engines.ts";
import { makeOwnFolder, secretFolder } from "../../../../runtime/file-store.ts";
import { type IngressSettings, PROXY_LIMITS } from "../../../../state/ingress/routes.ts";
import type { ServiceRow } from "../../../../state/overlay/rows.ts";
import { hasProgram, PROGRAM_PATH, run } from "../../overlay/command.ts";
import { whyTooOld } from "../../programs/versions.ts";
import type { KeyPair } from "../certificates/kinds.ts";
import { Admin, certificateFile, pemOf } from "./admin.ts";
import { configText, SLOTS_PER_CONNECTION, SOCKET_NAME } from "./config.ts";
import { CERTIFICATE_LIST, INNER_FOLDER, type ProxySetup } from "./setup.ts";
import { BACKENDS_PER_BLOCK, POOLS_FILE, poolsText, type Weights } from "./servers.ts";
import { MAP_NAMES, type Maps, mapText } from "./maps.ts";

/* Starts, finds and ends the HAProxy of a node. Its folder is its last argument. */

/** Loading some thousand certificates on a busy machine may take this long. */
const START_MS = 120_000;
const TAKEOVER_MS = 10_000;
/** A slot needs a file for each side, and listeners and threads need some more. */
const FILES_PER_CONNECTION = 2 * SLOTS_PER_CONNECTION + 1;
const NOWHERE = "/dev/null/orch";
const NOBODY = 65_534;

export interface Content {
  readonly maps: Maps;
  readonly weights: Weights;
  readonly pairs: ReadonlyMap<string, KeyPair>;
}

/** Keys pass through this folder, so it is in memory. Without such a place, no proxy starts. */
export function proxyFolder(dataDir: string): string {
  return `${secretFolder(runtimeFolder(dataDir)) ?? NOWHERE}-proxy`;
}

/** `publish`: the node's address for published ports. */
export function setupOf(settings: IngressSettings, publish: string): ProxySetup {
  const { httpPort, httpsPort, loadBalancers } = settings;
  const all = ["0.0.0.0", ...(existsSync("/proc/net/if_inet6") ? ["::"] : [])];
  const files = fileLimit("self");
  return {
    httpPort,
    httpsPort,
    loadBalancers,
    trustedProxies: settings.trustedProxies ?? [],
    hasAccessLog: settings.hasAccessLog !== false,
    reusesConnections: settings.reusesConnections !== false,
    backends: BACKENDS_PER_BLOCK,
    addresses: ["0.0.0.0", "::"].includes(publish) ? all : [publish],
    userId: process.getuid?.() === 0 ? NOBODY : null,
    maxConnections: Math.min(PROXY_LIMITS.connections, Math.floor(files / FILES_PER_CONNECTION)),
  };
}

/** The hard limit of a process. /proc may hide those of other users. */
function fileLimit(pid: string): number {
  try {
    const limits = readFileSync(`/proc/${pid}/limits`, "utf8");
    return Number(/^Max open files\s+\S+\s+(\d+)/m.exec(limits)?.[1] ?? Infinity);
  } catch {
    return Infinity;
  }
}

/** Says if the node's limit of open files leaves its proxy fewer connections than usual. */
export function shortageOf(
  { maxConnections }: Pick<ProxySetup, "maxConnections">,
  machineFiles: number = fileLimit("1"),
): IngressProblem | undefined {
  const { connections } = PROXY_LIMITS;
  if (maxConnections >= connections) return undefined;
  const [own, usual] = [maxConnections, connections].map((each) => each.toLocaleString("en"));
  const files = connections * FILES_PER_CONNECTION;
  return {
    message: `The proxy takes only ${own} connections instead of ${usual}, because the node may open too few files`,
    hint:
      machineFiles < files
        ? `The machine's first process may open only ${machineFiles} files too. Raise that limit to ${files} where the machine or its container is started.`
        : `Start the node again with \`ulimit -n ${files}\`, or with \`LimitNOFILE=${files}\` in its systemd unit.`,
  };
}

/** Differs for another setup, and for a version of orch with another configuration. */
export function markOf(setup: ProxySetup): string {
  return createHash("sha256").update(configText(setup, "")).digest("hex").slice(0, 16);
}

/** Whether the package manager has replaced the program of a process, or a library of it. */
export async function isOutdated(pid: number): Promise<boolean> {
  const program = await readlink(`/proc/${pid}/exe`).catch(() => "");
  const mapped = await readFile(`/proc/${pid}/maps`, "latin1").catch(() => "");
  // Shared memory counts as deleted too. Package managers may rename a file before they delete it.
  const hasOldLibrary = /\.so\b[^/\n]* \(deleted\)$/m.test(mapped);
  return (program.endsWith(" (deleted)") || hasOldLibrary) && hasProgram("haproxy");
}

/**
 * Starts HAProxy, with the listeners of the one that runs if `isReload`. Call `retireOthers`
 * next. Throws OrchError, with the detail `domain` if the fault is in one certificate.
 * `services` only serve to name the one that has a port.
 */
export async function startHaproxy(
  folder: string,
  setup: ProxySetup,
  content: Content,
  isReload: boolean,
  services: ReadonlyMap<string, ServiceRow>,
): Promise<void> {
  if (!hasProgram("haproxy")) {
    const hint = "Run `orch ingress enable --install`, or install it there. orch then starts it.";
    throw new OrchError(fault("invalid", "The program haproxy is not installed", hint));
  }
  const tooOld = await whyTooOld("haproxy");
  if (tooOld !== null) throw new OrchError(fault("invalid", tooOld.message, tooOld.hint));
  if (folder.startsWith(NOWHERE)) {
    const message = "The machine has no file system in memory for the keys";
    throw new OrchError(fault("invalid", message, "Mount a tmpfs at /run."));
  }
  const domains = [...content.pairs.keys()];
  const put = (name: string, data: string): Promise<void> =>
    writeFile(join(folder, name), data, { mode: 0o600 });
  try {
    makeOwnFolder(folder);
    await mkdir(join(folder, INNER_FOLDER), { recursive: true });
    await chmod(join(folder, INNER_FOLDER), 0o711);
    await put("haproxy.cfg", configText(setup, markOf(setup)));
    await put(POOLS_FILE, poolsText(content.weights, setup.backends));
    for (const name of MAP_NAMES) await put(`${name}.map`, mapText(content.maps[name]));
    await put(
      CERTIFICATE_LIST,
      domains.map((each) => `${certificateFile(each)} ${each}\n`).join(""),
    );
    for (const [domain, pair] of content.pairs) await put(certificateFile(domain), pemOf(pair));
    const takeOver = isReload ? ["-x", SOCKET_NAME] : [];
    const files = ["-f", "haproxy.cfg", "-f", POOLS_FILE, "-p", "pid"];
    const complaint = await launch(["-D", ...files, ...takeOver, "-C", folder]);
    if (complaint !== null) throw await startError(complaint, domains, services);
  } catch (error) {
    throw error instanceof OrchError ? error : folderError(folder, error);
  } finally {
    for (const domain of domains) await rm(join(folder, certificateFile(domain)), { force: true });
  }
}

/** Returns what HAProxy has complained about, or null if it runs. */
async function launch(words: readonly string[]): Promise<string | null> {
  const options = { cwd: "/", env: { PATH: PROGRAM_PATH, LC_ALL: "C" }, limitMs: START_MS };
  const { stderr, end } = await runProgram("haproxy", words, options);
  return end === 0 ? null : stderr || `it ended with ${end}`;
}

function folderError(folder: string, error: unknown): OrchError {
  const reason = messageOf(error);
  const remedy = /^(?:ENOSPC|EDQUOT)/.test(reason)
    ? `Free some space in the file system that \`df ${dirname(folder)}\` shows, or enlarge it`
    : "Make sure that the node's user can write to this folder";
  const message = `The files of HAProxy cannot be written to ${folder}: ${reason}`;
  return new OrchError(
    fault("data-unwritable", message, `${remedy}. The node tries again by itself.`),
  );
}

async function startError(
  complaint: string,
  domains: readonly string[],
  services: ReadonlyMap<string, ServiceRow>,
): Promise<OrchError> {
  const [, reason, port] = /cannot bind socket \((.*?)\).*:(\d+)\]/.exec(complaint) ?? [];
  const others = "choose other ports with `orch ingress enable --http-port N --https-port N`";
  if (reason === "Address already in use") {
    const listed = await run("ss", ["-Hltnp", `sport = :${port}`]).catch(() => "");
    const [, name, pid] = /\("(.*?)",pid=(\d+)/.exec(listed) ?? [];
    if (Number(pid) === process.pid) {
      const message = `Port ${port} is taken by orch itself (process ${pid})`;
      return new OrchError(fault("port-in-use", message, `Leave it to orch, and ${others}.`));
    }
    const words =
      pid === undefined ? "" : await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "");
    const program = name === undefined ? "another program" : `${plain(name)} (process ${pid})`;
    const owner = [...services.values()].find(({ ports }) =>
      ports.some(({ host, protocol }) => host === Number(port) && protocol === "tcp"),
    );
    const publisher = owner
      ? `the service ${owner.key}, which publishes it`
      : "a service that publishes it";
    const holder = words.includes("\0orch-agent\0") ? publisher : program;
    const hint = `Stop it and run \`orch ingress enable\`, keep this node out with \`orch ingress enable --label\`, or ${others}.`;
    return new OrchError(fault("port-in-use", `Port ${port} is taken by ${holder}`, hint));
  }
  if (port !== undefined) {
    const message = `HAProxy cannot listen on port ${port}: ${reason}`;
    return new OrchError(fault("invalid", message, `Run the node as root, or ${others}.`));
  }
  const alert = /^\[ALERT\].*? : (.*)$/m.exec(complaint)?.[1] ?? complaint;
  const domain = domains.find((each) => complaint.includes(certificateFile(each)));
  const message = `HAProxy does not start: ${plain(alert.slice(0, 300))}`;
  const hint = "docs/reference/programs.md lists the versions that orch is tested with.";
  return new OrchError(fault("invalid", message, hint, { domain }));
}

async function findHaproxies(folder: string): Promise<readonly number[]> {
  const found = await findProcesses((words) => words.at(-1) === folder && words.at(-2) === "-C");
  return found.map(({ pid }) => pid);
}

function finish(pid: number): void {
  sendSignal(pid, "SIGUSR1");
}

/**
 * Tells all processes but the newest to finish their requests, and waits until the newest has the
 * socket for itself. HAProxy's own `-sf` would pause the old listeners while a port is taken.
 */
export async function retireOthers(folder: string): Promise<void> {
  const newest = Number(readFileSync(join(folder, "pid"), "latin1"));
  const all = await findHaproxies(folder);
  if (!all.includes(newest)) return;
  const others = all.filter((pid) => pid !== newest);
  for (const pid of others) finish(pid);
  const admin = new Admin(folder);
  const answers = async (): Promise<boolean> =>
    (await admin.info().catch(() => null))?.pid === newest;
  if (others.length > 0 && !(await pollUntil(answers, TAKEOVER_MS, 10)))
    throw new Error("The old HAProxy does not give way");
}

/** Frees the ports. With `finish`, open requests go on. */
export async function endHaproxy(folder: string, how: "finish" | "kill"): Promise<void> {
  for (const pid of await findHaproxies(folder)) {
    if (how === "kill") await killProcess(pid);
    else finish(pid);
  }
  if (existsSync(folder)) await rm(folder, { recursive: true, force: true });
}
