import { run } from "./command.ts";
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
  const all = parseListeners(await run("ss", ["-Hlntup"]), overlay.site?.publish ?? null);
  return all.filter(({ port }) => !overlay.heldPorts.has(port) && wanted.delete(port));
}

/** Reads the output of `ss`. `publish`: only the listeners that cover this address, or null. */
export function parseListeners(output: string, publish: string | null): readonly Listener[] {
  return output.split("\n").flatMap((line) => {
    const [, protocol, host = "", port] =
      /^(tcp|udp)\s+(?:\S+\s+){3}(\S+):(\d+)\s/.exec(line) ?? [];
    const address = host.replaceAll(/%.*|[[\]]|::ffff:/g, "");
    if (port === undefined || (publish !== null && address !== publish && !WILDCARDS.has(address)))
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
