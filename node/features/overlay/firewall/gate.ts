import { nodeAddress } from "../../../../state/overlay/addresses.ts";
import { run } from "../command.ts";
import { kernelNames, NAME_SERVER_PORT, type Site } from "../site.ts";

/** The kernel opens the gate by itself, because the process that has closed it may be killed. */
const TIMEOUT = "flags timeout; timeout 15s;";

/**
 * A table that keeps new clients away from an agent while it is displaced. It sees only what the
 * node's other rules deliver to the agent.
 */
export class Gate {
  readonly #site: Site;
  readonly #table: string;

  constructor(site: Site) {
    this.#site = site;
    this.#table = tableOf(site.tag);
  }

  /** Creates the table, and leads the lookups over UDP to another port of the node's address. */
  divertLookups(port: number): Promise<void> {
    const own = nodeAddress(this.#site.subnet);
    return nft(`${deletion(this.#site.tag)}
      table ${this.#table} {
        set diverted { type inet_service; ${TIMEOUT} }
        set tcp_ports { type inet_service; ${TIMEOUT} }
        set udp_ports { type inet_service; ${TIMEOUT} }
        chain received {
          type filter hook input priority 200
          ip daddr ${own} udp dport @diverted udp dport set ${port} accept
          tcp dport @tcp_ports tcp flags & (syn | ack) == syn drop
          udp dport @udp_ports drop
        }
        chain sent {
          type filter hook output priority -320
          ip saddr ${own} udp sport ${port} udp sport set ${NAME_SERVER_PORT}
        }
      }
      add element ${this.#table} diverted { ${NAME_SERVER_PORT} }`);
  }

  /** Drops the first packets of new clients. They send them again, but would give up if refused. */
  async hold(protocol: "tcp" | "udp", ports: readonly number[]): Promise<void> {
    if (ports.length > 0)
      await nft(`add element ${this.#table} ${protocol}_ports { ${ports.join(", ")} }`);
  }

  /** Lets all clients pass. Late answers to diverted lookups still find their way. */
  open(): Promise<void> {
    return nft(`flush chain ${this.#table} received`);
  }
}

export function removeGate(tag: string): Promise<void> {
  return nft(deletion(tag));
}

function tableOf(tag: string): string {
  return `inet ${kernelNames(tag).table}_gate`;
}

function deletion(tag: string): string {
  return `add table ${tableOf(tag)}\ndelete table ${tableOf(tag)}`;
}

async function nft(script: string): Promise<void> {
  await run("nft", ["--file", "-"], `${script}\n`);
}
