import { networkInterfaces } from "node:os";
import { plain } from "../../../lib/plain.ts";
import { run } from "./command.ts";
import { vxlanPort } from "./firewall/marks.ts";
import { INNER_DEVICE } from "./firewall/port-filter.ts";
import type { Site } from "./site.ts";

export interface Listener {
  /** Such as `80/tcp`. */
  readonly port: string;
  readonly program: string;
  readonly pid?: string | undefined;
}

const WILDCARDS: ReadonlySet<string> = new Set(["*", "0.0.0.0", "::"]);

/** The programs of this machine that would keep the agent from holding these ports. */
export async function findListeners(
  overlay: { readonly site: Site | null; readonly heldPorts: ReadonlySet<string> },
  ports: readonly string[],
): Promise<Listener[]> {
  // The agent may take or release a port while the list is made.
  const wanted = new Set(ports.filter((port) => !overlay.heldPorts.has(port)));
  const publish = overlay.site?.publish;
  const all = parseListeners(await run("ss", ["-Hlntup"]), publish ? [publish] : null);
  return all.filter(({ port }) => !overlay.heldPorts.has(port) && wanted.delete(port));
}

/** The programs that listen where other machines may call, without their process ids. */
export async function outerListeners(site: Site | null): Promise<Omit<Listener, "pid">[]> {
  const addresses = Object.entries(networkInterfaces()).flatMap(([device, own = []]) =>
    INNER_DEVICE.test(device) ? [] : own.map(({ address }) => address),
  );
  // The node's own rules admit VXLAN only from the tunnel.
  const vxlan = site && `${vxlanPort(site.range)}/udp`;
  return parseListeners(await run("ss", ["-Hlntup"]), addresses)
    .filter(({ port }) => port !== vxlan)
    .map(({ port, program }) => ({ port, program: plain(program.replace(/ \(pid \d+\)$/, "")) }));
}

/** Reads the output of `ss`. `covered`: only the listeners that cover one of these addresses. */
export function parseListeners(
  output: string,
  covered: readonly string[] | null,
): readonly Listener[] {
  return output.split("\n").flatMap((line) => {
    const [, protocol, host = "", port] =
      /^(tcp|udp)\s+(?:\S+\s+){3}(\S+):(\d+)\s/.exec(line) ?? [];
    const address = host.replaceAll(/%.*|[[\]]|::ffff:/g, "");
    if (port === undefined || (covered?.includes(address) === false && !WILDCARDS.has(address)))
      return [];
    const [, thread, pid] = /\("(.*?)",pid=(\d+)/.exec(line) ?? [];
    // Every Node.js program has the name of its first thread.
    const other = thread === "MainThread" ? "a Node.js program" : thread;
    const name = Number(pid) === process.pid ? "orch itself" : other;
    return {
      port: `${port}/${protocol}`,
      pid,
      program: name === undefined ? "the kernel or an unknown program" : `${name} (pid ${pid})`,
    };
  });
}
