import { readFile } from "node:fs/promises";
import { isLoopbackHost } from "../../../../lib/net/loopback.ts";
import type { Member } from "../../../../runtime/docker/bridges.ts";
import { run } from "../command.ts";

/** A TCP connection that a client has opened to a task, as the task's kernel sees it. */
export interface Connection {
  /** Both addresses and ports. */
  readonly key: string;
  /** The client's address. */
  readonly client: string;
  /** `closing`: the task has closed its side. */
  readonly phase: "opening" | "open" | "client-closed" | "closing";
  /** The bytes that the task has written and the client has not confirmed. A FIN counts as one. */
  readonly queuedBytes: number;
  /** How many segments with data there were in each direction. */
  readonly received: number;
  readonly sent: number;
  /** The time since the last such segment, or since the handshake if there was none. */
  readonly receivedAgoMs: number;
  readonly sentAgoMs: number;
}

const PHASES: ReadonlyMap<string, Connection["phase"]> = new Map([
  ["SYN-RECV", "opening"],
  ["ESTAB", "open"],
  ["CLOSE-WAIT", "client-closed"],
  ["FIN-WAIT-1", "closing"],
  ["LAST-ACK", "closing"],
  ["CLOSING", "closing"],
] as const);

/** A row of /proc/net/tcp in one of the states of `PHASES`. */
const LIVE_ROW = /^ *\d+: \S+ \S+ 0[13489B] /m;

/** Reads the connections to a container. Throws if they cannot be read. */
export async function readConnections({ pid, namespace }: Member): Promise<readonly Connection[]> {
  // Hundreds of idle tasks may stop at once, and these files cost much less than a program.
  const tables = await Promise.all([
    readFile(`/proc/${pid}/net/tcp`, "latin1"),
    readFile(`/proc/${pid}/net/tcp6`, "latin1").catch(() => ""),
  ]).catch(() => null);
  if (tables?.every((table) => !LIVE_ROW.test(table)) === true) return [];
  return parseConnections(await run("nsenter", [`--net=${namespace}`, "ss", "-Htani"]));
}

/** Reads the output of `ss`. Leaves out the task's own calls, and those over loopback. */
export function parseConnections(output: string): readonly Connection[] {
  // The details of a socket are on an indented line below it.
  const rows = output.split(/\n(?=\S)/).map((row) => row.split(/\s+/));
  const listening = new Set(
    rows.flatMap(([state, , , own = ""]) => (state === "LISTEN" ? portOf(own) : [])),
  );
  return rows.flatMap(([state = "", , queued, own = "", peer = "", ...details]) => {
    const phase = PHASES.get(state);
    const client = peer.replaceAll(/:\d+$|^\[(?:::ffff:)?|]/g, "");
    if (phase === undefined || !listening.has(portOf(own)) || isLoopbackHost(client)) return [];
    // `ss` leaves out each figure that is 0.
    const figure = (name: string): number =>
      Number(details.find((word) => word.startsWith(`${name}:`))?.slice(name.length + 1) ?? 0);
    return {
      key: `${own} ${peer}`,
      client,
      phase,
      queuedBytes: Number(queued),
      received: figure("data_segs_in"),
      sent: figure("data_segs_out"),
      receivedAgoMs: figure("lastrcv"),
      sentAgoMs: figure("lastsnd"),
    };
  });
}

function portOf(address: string): string {
  return address.slice(address.lastIndexOf(":") + 1);
}
