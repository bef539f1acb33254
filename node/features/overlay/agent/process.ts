import type { Socket } from "node:net";
import { messageOf } from "../../../../lib/errors.ts";
import { HANDOVER_SOCKET } from "../../../../runtime/daemon/handover.ts";
import { startDaemon } from "../../../../runtime/daemon/launch.ts";
import { findProcesses, killProcess } from "../../../../runtime/daemon/processes.ts";
import { dial } from "../../../../runtime/daemon/renewal.ts";
import type { Site } from "../site.ts";
import { PROTOCOL, SOCKET_NAME } from "./protocol.ts";

/*
 * An agent is recognized by its last arguments: a mark, its folder, its protocol and its site. A
 * pid file could be stale, and could not be written to a full disk.
 */

const MARK = "orch-agent";

interface Running {
  readonly pid: number;
  /** Its protocol and its site. */
  readonly identity: readonly string[];
}

export interface Connection {
  readonly socket: Socket;
  readonly pid: number;
}

/** The agents that run for a folder, except those that have retired. */
export async function findAgents(folder: string): Promise<readonly Running[]> {
  const found = await findProcesses((words) => words.at(-4) === MARK && words.at(-3) === folder);
  return found.map(({ pid, words }) => ({ pid, identity: words.slice(-2) }));
}

/** Ends the agents of a folder, and waits until their ports are free. */
export async function killAgents(folder: string): Promise<void> {
  for (const { pid } of await findAgents(folder)) await killProcess(pid);
}

/** The last arguments of a site's agent. */
export function wordsOf(site: Site): readonly string[] {
  return [MARK, site.folder, PROTOCOL, JSON.stringify(site, Object.keys(site).toSorted())];
}

/**
 * Connects to the running agent, of whichever build. Null if none has this protocol and site, or if
 * it cannot hand over to this build.
 */
export async function adoptAgent(site: Site): Promise<Connection | null> {
  const handover = await dial(site.folder, HANDOVER_SOCKET);
  if (handover === null) return null;
  handover.destroy();
  const socket = await dial(site.folder, SOCKET_NAME);
  if (socket === null) return null;
  // During a handover there are two.
  const [wanted, running] = [wordsOf(site).slice(2).join(), await findAgents(site.folder)];
  const [first] = running;
  const isFit = running.every(({ identity }) => identity.join() === wanted);
  if (first !== undefined && isFit) return { socket, pid: first.pid };
  socket.destroy();
  return null;
}

/** Starts an agent in place of any other, and connects to it. Throws an Error with the reason. */
export async function startAgent(site: Site, signal: AbortSignal): Promise<Connection> {
  const { folder } = site;
  signal.throwIfAborted();
  await killAgents(folder);
  return startDaemon("agent", wordsOf(site), async (pid) => {
    signal.throwIfAborted();
    const socket = await dial(folder, SOCKET_NAME);
    return socket === null ? null : { socket, pid };
  }).catch((error: unknown) => {
    signal.throwIfAborted();
    throw new Error(`${messageOf(error)}. See ${folder}/agent.log`, { cause: error });
  });
}
