import type { NodeId } from "../../../state/ids.ts";
import type { Changed, Directory } from "../../../state/overlay/directory.ts";
import { Agent } from "./agent/client.ts";
import { Attachments } from "./attachments.ts";
import { Firewall } from "./firewall/firewall.ts";
import { KernelWatch } from "./kernel-watch.ts";
import { Lane } from "./lane.ts";
import { markTunnel } from "./leftovers.ts";
import type { Site } from "./site.ts";
import { Tunnel } from "./tunnel/tunnel.ts";

interface Parts {
  readonly site: Site;
  readonly port: number;
  readonly directory: Directory;
  readonly yielded: ReadonlyMap<string, unknown>;
  readonly log: (line: string) => void;
  readonly obeysAllRules: () => boolean;
  /** Called when `sync` has work to do although no row has changed. */
  readonly onChange: () => void;
}

type PartName = "tunnel" | "agent" | "firewall";

/**
 * Keeps the tunnel, the agent and the firewall of one site equal to the directory. Calls must not
 * overlap, and never throw. A part that fails or hangs does not hold up the others.
 */
export class DataPlane {
  readonly site: Site;
  readonly tunnel: Tunnel;
  readonly agent: Agent;
  readonly firewall: Firewall;
  readonly attachments: Attachments;
  readonly #parts: Parts;
  readonly #lanes: Readonly<Record<PartName, Lane>>;
  readonly #kernel: KernelWatch = new KernelWatch();
  #isNew = true;

  constructor(parts: Parts) {
    const { site, directory } = parts;
    this.#parts = parts;
    this.site = site;
    this.tunnel = new Tunnel(parts);
    this.agent = new Agent(parts);
    this.firewall = new Firewall(site, directory, parts.log);
    this.attachments = new Attachments(site);
    const { tunnel, agent, firewall } = this;
    const mtuOf = (node: NodeId): number => tunnel.mtuOf(node);
    this.#lanes = {
      tunnel: this.#lane("tunnel", async () => {
        await tunnel.setPeers([...directory.peers.values()]);
        tunnel.watch(directory.nodesInUse);
      }),
      agent: this.#lane("agent", (changed) => agent.sync(changed, tunnel.silent)),
      firewall: this.#lane("firewall", (changed) =>
        firewall.sync(changed, {
          silent: tunnel.silent,
          heldPorts: agent.heldPorts,
          mtuOf,
          obeysAllRules: parts.obeysAllRules(),
        }),
      ),
    };
  }

  /** Why a part does not have the rows. Null if no part has failed. */
  get error(): string | null {
    const first = Object.entries(this.#lanes).find(([, { error }]) => error !== null);
    return first === undefined ? null : `the ${first[0]} cannot be updated: ${first[1].error}`;
  }

  /** Resolves when the firewall has the change. For the other parts, see `synced`. */
  async sync(changed: Changed): Promise<void> {
    const { tunnel, agent, firewall } = this.#lanes;
    if (this.#isNew || tunnel.error !== null || changed.peers.length > 0) void tunnel.sync(changed);
    this.tunnel.watch(this.#parts.directory.nodesInUse);
    // The name server listens on the tunnel's address.
    if (this.#isNew) await tunnel.synced;
    void agent.sync(changed);
    // After a restart, the firewall would close the ports that the agent has not yet reported.
    if (this.#isNew) await agent.synced;
    this.#isNew = false;
    await firewall.sync(changed);
  }

  /** Resolves when each part has all changes so far, or has failed. It may overlap other calls. */
  async synced(): Promise<void> {
    await Promise.all(Object.values(this.#lanes).map(({ synced }) => synced));
  }

  async bindLinks(): Promise<void> {
    const { firewall } = this.#lanes;
    if (firewall.error === null) await firewall.run(() => this.firewall.bindLinks());
  }

  /** Puts back what other programs have removed. Waits only for the firewall. */
  async repair(): Promise<void> {
    const { tunnel, agent, firewall } = this.#lanes;
    const mayBeDamaged = this.#kernel.mayHaveChanged() || this.error !== null;
    if (mayBeDamaged) this.attachments.forgetLinks();
    if (mayBeDamaged || !this.tunnel.isSteady) void tunnel.repair();
    void agent.repair();
    if (mayBeDamaged) await firewall.repair();
  }

  /** Leaves the kernel and the agent's process as they are, so that traffic goes on. */
  async close(): Promise<void> {
    this.#kernel.reset();
    await Promise.all([
      this.#lanes.tunnel.run(() => this.tunnel.close()),
      this.#lanes.agent.run(() => this.agent.close()),
      this.#lanes.firewall.run(() => this.firewall.close()),
    ]);
  }

  #lane(name: PartName, sync: (changed: Changed | null) => Promise<void>): Lane {
    const { log, onChange } = this.#parts;
    const repair = async (): Promise<void> => {
      const repaired = await this[name].repair();
      if (repaired === null) return;
      log(`Overlay repaired: ${repaired}`);
      if (name === "tunnel") await markTunnel(this.site.folder);
    };
    const onError = (error: string | null): void => {
      log(`The overlay's ${name} ${error === null ? "works again" : `has failed: ${error}`}`);
      if (error !== null) onChange();
    };
    return new Lane({ sync, repair, onError });
  }
}
