import { messageOf } from "../../../../lib/errors.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { relayAddress } from "../../../../state/overlay/addresses.ts";
import type { Changed, Directory } from "../../../../state/overlay/directory.ts";
import { RowIndex } from "../../../../state/overlay/row-index.ts";
import {
  type IngressPort,
  innerPort,
  portName,
  type ServiceRow,
} from "../../../../state/overlay/rows.ts";
import { targetsOf } from "../../../../state/overlay/targets.ts";
import type { Site } from "../site.ts";
import type { PortReport } from "./protocol.ts";
import { type Relay, relayTcp, relayUdp, type Target } from "./relay.ts";
import { hasCode, rotated } from "./sockets.ts";

const IN_USE = "another program uses it";

/** Holds the ports that the services publish. Calls must not overlap. */
export class PublishedPorts {
  /** The ports that belong to other programs, even while they are free. */
  yielded: readonly string[] = [];
  readonly #site: Site;
  readonly #directory: Directory;
  readonly #owners: RowIndex<ServiceRow> = new RowIndex(({ ports }) => ports.map(portName));
  readonly #held: Map<string, readonly Relay[]> = new Map();
  readonly #refused: Map<string, { port: IngressPort; reason: string }> = new Map();
  #silent: ReadonlySet<NodeId> = new Set();

  constructor(site: Site, directory: Directory) {
    this.#site = site;
    this.#directory = directory;
  }

  get report(): PortReport {
    const refused = [...this.#refused].map(([name, { reason }]) => [name, reason] as const);
    return { kind: "ports", held: [...this.#held.keys()], refused };
  }

  /** Call this with every change of the directory. Returns whether `report` has changed. */
  follow({ services }: Changed, silent: ReadonlySet<NodeId>): Promise<boolean> {
    this.#silent = silent;
    this.#owners.follow(services);
    const rows = services.flatMap(({ before, after }) => [before, after]);
    const refused = [...this.#refused.values()].map(({ port }) => port);
    return this.#settle([...rows.flatMap((row) => row?.ports ?? []), ...refused]);
  }

  /** Tries the refused ports again. Returns whether `report` has changed. */
  retry(): Promise<boolean> {
    return this.#settle([...this.#refused.values()].map(({ port }) => port));
  }

  /** Leaves the ports to the agent's successor. No other call may follow. */
  retire(): void {
    for (const relay of [...this.#held.values()].flat())
      void Promise.resolve(relay.drain?.()).then(() => relay.close());
  }

  async #settle(ports: readonly IngressPort[]): Promise<boolean> {
    let hasChanged = false;
    for (const port of ports) {
      const name = portName(port);
      const state = (): string | boolean => this.#refused.get(name)?.reason ?? this.#held.has(name);
      const before = state();
      this.#refused.delete(name);
      if (this.#owners.get(name).length === 0) {
        for (const relay of this.#held.get(name) ?? []) relay.close();
        this.#held.delete(name);
      } else if (this.#held.has(name)) continue;
      else if (this.yielded.includes(name)) this.#refused.set(name, { port, reason: IN_USE });
      else await this.#hold(port);
      hasChanged ||= state() !== before;
    }
    return hasChanged;
  }

  async #hold(port: IngressPort): Promise<void> {
    const { publish } = this.#site;
    const name = portName(port);
    const open = port.protocol === "udp" ? relayUdp : relayTcp;
    const relays: Relay[] = [];
    for (const address of publish === null ? ["0.0.0.0", "::"] : [publish]) {
      try {
        relays.push(await open(address, port.host, (client) => this.#targets(name, client)));
      } catch (error) {
        // A machine may have no IPv6.
        if (relays.length > 0 && hasCode(error, "EAFNOSUPPORT", "EADDRNOTAVAIL")) break;
        for (const relay of relays) relay.close();
        const reason = hasCode(error, "EADDRINUSE") ? IN_USE : messageOf(error);
        this.#refused.set(name, { port, reason });
        return;
      }
    }
    this.#held.set(name, relays);
  }

  /** As under Docker, only a client on the machine's loopback comes from the task's own subnet. */
  #targets(name: string, client: string): readonly Target[] {
    const isLocal = client.startsWith("127.") || client === "::1";
    const source = isLocal ? {} : { localAddress: relayAddress(this.#site.subnet) };
    const service = this.#owners.get(name).at(-1);
    if (service === undefined) return [];
    const rows = targetsOf(this.#directory.endpointsOf(service.key), this.#silent);
    const { local = [], remote = [] } = Object.groupBy(rows, ({ node }) =>
      node === this.#site.node ? "local" : "remote",
    );
    return [...rotated(local), ...rotated(remote)].flatMap((row) => {
      // During an update, an old task may listen on another port than the service names.
      const port = innerPort(row, name) ?? innerPort(service, name);
      return port === undefined ? [] : { host: row.address, port, ...source };
    });
  }
}
