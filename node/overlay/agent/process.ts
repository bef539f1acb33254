import { spawn } from "node:child_process";
import { once } from "node:events";
import { open, readdir, readFile } from "node:fs/promises";
import { connect, type Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import type { Site } from "../site.ts";
import { SOCKET_NAME } from "./protocol.ts";
import { buildId, programFile } from "../../../runtime/installation.ts";

/*
 * An agent is recognized by its last arguments: a mark, its folder, its version and its site. A pid
 * file could be stale, and could not be written to a full disk.
 */

const MARK = "orch-agent";
const START_MS = 15_000;
const END_MS = 5_000;
const LOOK_MS = 10;

interface Running {
  readonly pid: number;
  /** Its version and its site. */
  readonly identity: readonly string[];
}

/** The agents that run for a folder. */
export async function findAgents(folder: string): Promise<readonly Running[]> {
  const found: Running[] = [];
  const pids = (await readdir("/proc").catch(() => [])).filter((name) => /^\d+$/.test(name));
  const look = async (pid: string): Promise<void> => {
    const [mark, own, ...identity] = (await readProc(pid, "cmdline")).split("\0").slice(-5, -1);
    if (mark === MARK && own === folder) found.push({ pid: Number(pid), identity });
  };
  while (pids.length > 0) await Promise.all(pids.splice(0, 64).map(look));
  return found;
}

function readProc(pid: number | string, file: string): Promise<string> {
  return readFile(`/proc/${pid}/${file}`, "utf8").catch(() => "");
}

/** Ends the agents of a folder, and waits until their ports are free. */
export async function killAgents(folder: string): Promise<void> {
  const untilMs = performance.now() + END_MS;
  for (const { pid } of await findAgents(folder)) {
    try {
      process.kill(pid, "SIGKILL");
    } catch {
      continue;
    }
    // A zombie with one thread counts as ended, because its sockets are closed by then.
    while (!/^$|State:\tZ.*Threads:\t1\n/s.test(await readProc(pid, "status"))) {
      if (performance.now() > untilMs) throw new Error(`the agent with pid ${pid} does not end`);
      await delay(LOOK_MS);
    }
  }
}

function identityOf(site: Site): readonly string[] {
  return [buildId(), JSON.stringify(site, Object.keys(site).toSorted())];
}

/** Connects to the running agent. Null if none runs with this version and site. */
export async function adoptAgent(site: Site): Promise<Socket | null> {
  const socket = await dial(site.folder);
  if (socket === null) return null;
  const [wanted, running] = [identityOf(site), await findAgents(site.folder)];
  const isFit = running.length === 1 && running[0]?.identity.join() === wanted.join();
  if (isFit && !socket.destroyed) return socket;
  socket.destroy();
  return null;
}

/** Starts an agent in place of any other, and connects to it. Throws an Error with the reason. */
export async function startAgent(site: Site): Promise<Socket> {
  const { folder } = site;
  const program = programFile("agent");
  const words = ["--max-semi-space-size=2", program, MARK, folder, ...identityOf(site)];
  await killAgents(folder);
  const child = spawn(process.execPath, words, { detached: true, stdio: "ignore" });
  child.unref();
  await once(child, "spawn");
  const untilMs = performance.now() + START_MS;
  while (performance.now() < untilMs) {
    const socket = await dial(folder);
    if (socket !== null) return socket;
    const end = child.exitCode ?? child.signalCode;
    if (end !== null) throw new Error(`the agent ended at once (${end}). See ${folder}/agent.log`);
    await delay(LOOK_MS);
  }
  throw new Error(`the agent did not start within ${START_MS / 1_000} s`);
}

async function dial(folder: string): Promise<Socket | null> {
  // The path of a socket has at most 107 bytes, so the folder is named by a file descriptor.
  const handle = await open(folder);
  const socket = connect(`/proc/self/fd/${handle.fd}/${SOCKET_NAME}`).on("error", () => {});
  await once(socket, "connect").catch(() => socket.destroy());
  await handle.close();
  return socket.destroyed ? null : socket;
}
