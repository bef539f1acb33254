import { messageOf } from "../../lib/errors.ts";
import type { NodeId } from "../../state/ids.ts";
import type { Changed, Directory } from "../../state/overlay/directory.ts";
import { Agent } from "./agent/client.ts";
import { Attachments } from "./attachments.ts";
import { Firewall } from "./firewall/firewall.ts";
import { markTunnel } from "./leftovers.ts";
import type { Site } from "./site.ts";
import { Tunnel } from "./tunnel/tunnel.ts";

interface Parts {
  readonly site: Site;
  readonly port: number;
  readonly directory: Directory;
  readonly log: (line: string) => void;
  /** Called when `sync` has work to do although no row has changed. */
  readonly onChange: () => void;
}

type PartName = "tunnel" | "agent" | "firewall";

/**
 * Keeps the tunnel, the agent and the firewall of one site equal to the directory. Calls must not
 * overlap, and never throw. A part that fails does not hold up the others.
 */
export class DataPlane {
  readonly site: Site;
  readonly tunnel: Tunnel;
  readonly agent: Agent;
  readonly firewall: Firewall;
  readonly attachments: Attachments;
  readonly #parts: Parts;
  /** The parts that have every change so far. The others get all rows next time. */
  readonly #current: Set<PartName> = new Set();
  readonly #errors: Map<PartName, string> = new Map();

  constructor(parts: Parts) {
    this.#parts = parts;
    this.site = parts.site;
    this.tunnel = new Tunnel(parts);
    this.agent = new Agent(parts);
    this.firewall = new Firewall(parts.site, parts.directory);
    this.attachments = new Attachments(parts.site);
  }

  /** Why a part does not have the rows. Null if all have them. */
  get error(): string | null {
    const [first] = this.#errors;
    return first === undefined ? null : `the ${first[0]} cannot be updated: ${first[1]}`;
  }

  async sync(changed: Changed): Promise<void> {
    const { tunnel, agent, firewall } = this;
    const { directory } = this.#parts;
    await this.#update("tunnel", changed, async (news) => {
      if (news?.peers.length !== 0) await tunnel.setPeers([...directory.peers.values()]);
      tunnel.watch(directory.nodesInUse);
    });
    const silent = new Set(tunnel.silent);
    const names = this.#update("agent", changed, (news) => agent.sync(news, silent));
    // After a restart, the firewall would close the ports that the agent has not yet reported.
    if (!this.#current.has("firewall")) await names;
    const mtuOf = (node: NodeId): number => tunnel.mtuOf(node);
    const local = { silent, heldPorts: new Set(agent.heldPorts), mtuOf };
    await this.#update("firewall", changed, (news) => firewall.sync(news, local));
    await names;
  }

  async bindLinks(): Promise<void> {
    if (this.#current.has("firewall")) await this.#try("firewall", () => this.firewall.bindLinks());
  }

  /** Puts back what other programs have removed. */
  async repair(): Promise<void> {
    for (const name of ["tunnel", "agent", "firewall"] as const) {
      await this.#try(name, async () => {
        const repaired = await this[name].repair();
        if (repaired === null) return;
        this.#parts.log(`Overlay repaired: ${repaired}`);
        if (name === "tunnel") await markTunnel(this.site.folder);
      });
    }
  }

  /** Leaves the kernel and the agent's process as they are, so that traffic goes on. */
  close(): void {
    this.tunnel.close();
    this.agent.close();
  }

  #update(
    name: PartName,
    changed: Changed,
    work: (news: Changed | null) => Promise<void>,
  ): Promise<void> {
    return this.#try(name, async () => {
      await work(this.#current.has(name) ? changed : null);
      this.#current.add(name);
      if (this.#errors.delete(name)) this.#parts.log(`The overlay's ${name} works again`);
    });
  }

  async #try(name: PartName, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      const text = messageOf(error);
      if (!this.#errors.has(name)) this.#parts.log(`The overlay's ${name} has failed: ${text}`);
      this.#errors.set(name, text);
      this.#current.delete(name);
    }
  }
}
