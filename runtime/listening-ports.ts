import { readdir, readFile, readlink } from "node:fs/promises";

/* Finds the ports on which a task listens, in /proc. It opens no connection to the task. */

/** Servers open their listening sockets first, so these have low numbers. */
const MAX_DESCRIPTORS = 1_024;
const LISTENING = "0A";
/** 127.0.0.0/8, also mapped to IPv6, and ::1, as a little-endian kernel prints them. */
const LOOPBACK = /^(?:(?:0{16}FFFF0000)?[\dA-F]{6}7F|0{24}01000000)$/;

/**
 * Returns the TCP ports on which a process, its group and its descendants take connections from
 * outside. Returns null if this process may not see that.
 */
export async function listeningPorts(pid: number): Promise<readonly number[] | null> {
  const own = await socketsOf(pid);
  if (own === null) return null;
  const tables = await Promise.all(["tcp", "tcp6"].map((name) => read(`/proc/${pid}/net/${name}`)));
  const listeners = tables.flatMap(parseListeners);
  // Sidecars and tasks on the host's network also see the sockets of other programs.
  if (listeners.some(({ inode }) => !own.includes(inode)))
    for (const other of await relativesOf(pid)) own.push(...((await socketsOf(other)) ?? []));
  const ports = listeners.filter(({ inode }) => own.includes(inode)).map(({ port }) => port);
  return [...new Set(ports)];
}

function parseListeners(table: string): { readonly port: number; readonly inode: string }[] {
  return table.split("\n").flatMap((line) => {
    const fields = line.trim().split(/\s+/);
    const [address = "", port = ""] = fields[1]?.split(":") ?? [];
    if (fields[3] !== LISTENING || LOOPBACK.test(address)) return [];
    return { port: Number.parseInt(port, 16), inode: fields[9] ?? "" };
  });
}

/** The inodes of a process's sockets. Null if it has ended, or belongs to another user. */
async function socketsOf(pid: number): Promise<string[] | null> {
  const names = await readdir(`/proc/${pid}/fd`).catch(() => null);
  if (names === null) return null;
  const low = names.filter((name) => Number(name) < MAX_DESCRIPTORS);
  const links = low.map((name) => readlink(`/proc/${pid}/fd/${name}`).catch(() => ""));
  return (await Promise.all(links)).flatMap((link) => /^socket:\[(\d+)]$/.exec(link)?.[1] ?? []);
}

async function relativesOf(pid: number): Promise<readonly number[]> {
  const below = new Map<number, number[]>();
  for (const name of await readdir("/proc")) {
    const stat = /^\d+$/.test(name) ? await read(`/proc/${name}/stat`) : "";
    // The program's name may contain spaces and brackets.
    const [, parent, group] = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    const above = Number(group) === pid ? pid : Number(parent);
    if (stat !== "") below.set(above, [...(below.get(above) ?? []), Number(name)]);
  }
  const found = new Set([pid]);
  for (const each of found) for (const child of below.get(each) ?? []) found.add(child);
  return [...found].slice(1);
}

function read(path: string): Promise<string> {
  return readFile(path, "latin1").catch(() => "");
}
