import { rm } from "node:fs/promises";
import { join } from "node:path";
import { Renewal } from "../../../../runtime/daemon/renewal.ts";
import { same } from "../../../../state/equal.ts";
import type { NodeId } from "../../../../state/ids.ts";
import type { Changed, Directory, Replaced } from "../../../../state/overlay/directory.ts";
import type { EngineDns } from "../resolv-conf.ts";
import type { Site } from "../site.ts";
import { Link } from "./link.ts";
import { adoptAgent, type Connection, killAgents, startAgent, wordsOf } from "./process.ts";
import { type PortReport, type Rows, SOCKET_NAME } from "./protocol.ts";

interface AgentParts {
  readonly site: Site;
  readonly directory: Directory;
  readonly log: (line: string) => void;
  /** The ports that the process must not bind. It gets them with the next `sync`. */
  readonly yielded?: ReadonlyMap<string, unknown>;
  /** Called when the state of the ports has changed, or when `sync` must start a new process. */
  readonly onChange: () => void;
}

const RESTARTED = "the agent had ended or did not answer, and was started again";

/**
 * Keeps the agent's process (main.ts) running, and gives it the rows. It adopts the process of an
 * earlier node, and has it replaced if it is of another build.
 * Calls must not overlap, except for `lookup`.
 */
export class Agent {
  readonly #parts: AgentParts;
  readonly #renewal: Renewal;
  readonly #stopping: AbortController = new AbortController();
  #link: Link | null = null;
  #silent: readonly NodeId[] = [];
  #engineDns: EngineDns | undefined;
  #sentDns: EngineDns | undefined;
  #yielded: readonly string[] = [];
  #held: ReadonlySet<string> = new Set();
  #refused: ReadonlyMap<string, string> = new Map();
  #isClosed = false;

  constructor(parts: AgentParts) {
    this.#parts = parts;
    this.#renewal = new Renewal({
      daemon: "agent",
      folder: parts.site.folder,
      words: wordsOf(parts.site),
    });
  }

  /** By `portName`. It stays as it is while the process restarts, so that traffic goes on. */
  get heldPorts(): ReadonlySet<string> {
    return this.#held;
  }

  /** The published ports that the agent does not hold, with the reasons. */
  get refusedPorts(): ReadonlyMap<string, string> {
    return this.#refused;
  }

  /** The process gets the settings with the next `sync`. */
  useEngineDns(dns: EngineDns | undefined): void {
    this.#engineDns = dns;
  }

  /**
   * Resolves when the process has the rows and has tried the ports. If `changed` is null, it gets
   * all rows. Throws an Error if the process or its name server cannot start.
   */
  async sync(changed: Changed | null, silent: ReadonlySet<NodeId>): Promise<void> {
    const before = [this.#silent, this.#yielded];
    this.#silent = [...silent].toSorted();
    this.#yielded = [...(this.#parts.yielded?.keys() ?? [])];
    const hasNoRows = changed?.services.length === 0 && changed.endpoints.length === 0;
    const isSame = same(before, [this.#silent, this.#yielded]) && this.#sentDns === this.#engineDns;
    if (hasNoRows && isSame && this.#link?.isOpen === true) return;
    if (await this.#sendRows(changed)) return;
    const isFirst = this.#link === null;
    if ((await this.#connect()) === "started" && !isFirst)
      this.#parts.log(`Overlay repaired: ${RESTARTED}`);
  }

  /** Replaces a process that has ended or hangs, and then says so. Throws like `sync`. */
  async repair(): Promise<string | null> {
    if (this.#link === null) return null;
    if ((await this.#link.ask({ kind: "ping" })) === null)
      return (await this.#connect()) === "started" ? RESTARTED : null;
    this.#renewal.tend(this.#parts.log);
    return null;
  }

  /** What the process answers to the task with the address `caller`. Null: it has no such name. */
  async lookup(caller: string, name: string): Promise<readonly string[] | null> {
    return (await this.#link?.ask({ kind: "lookup", caller, name }))?.addresses ?? null;
  }

  /** Ends the wait for a process that is starting, which can take minutes. It may overlap calls. */
  stopStarting(): void {
    this.#stopping.abort(new Error("the node is stopping"));
  }

  /** Leaves the process running. */
  close(): void {
    this.#isClosed = true;
    this.stopStarting();
    this.#link?.close();
  }

  async #connect(): Promise<"adopted" | "started"> {
    const { site } = this.#parts;
    // The agent that is adopted first may retire at that moment.
    for (let tries = 0; tries < 2 && this.#link?.hasHung !== true; tries += 1) {
      const running = await adoptAgent(site);
      if (running !== null && (await this.#use(running))) return "adopted";
    }
    if (await this.#use(await startAgent(site, this.#stopping.signal))) return "started";
    throw new Error(`the new agent does not answer. See ${site.folder}/agent.log`);
  }

  async #use(connection: Connection): Promise<boolean> {
    let hasAnswered = false;
    // An agent that cannot start must not be started again without a pause.
    const onClose = (): void => {
      if (hasAnswered && !this.#isClosed) this.#parts.onChange();
    };
    this.#link = new Link(connection, (report) => this.#takePorts(report), onClose);
    if (this.#isClosed) this.#link.close();
    hasAnswered = await this.#sendRows(null);
    return hasAnswered;
  }

  /** Returns whether the process has answered. */
  async #sendRows(changed: Changed | null): Promise<boolean> {
    if (this.#link === null) return false;
    this.#sentDns = this.#engineDns;
    const reply = await this.#link.ask(this.#rows(changed));
    if (reply?.error !== undefined) throw new Error(reply.error);
    return reply !== null;
  }

  #rows(changed: Changed | null): Rows {
    const { site, directory } = this.#parts;
    const change = {
      range: site.range,
      peers: { upsert: [], remove: [] },
      services: changeOf(directory.services, changed?.services, ({ key }) => key),
      endpoints: changeOf(directory.endpoints, changed?.endpoints, ({ task }) => task),
    };
    const [silent, engineDns] = [this.#silent, this.#engineDns];
    return {
      kind: "rows",
      change,
      full: changed === null,
      silent,
      engineDns,
      yielded: this.#yielded,
    };
  }

  #takePorts({ held, refused }: PortReport): void {
    const { log, onChange } = this.#parts;
    for (const [port, reason] of refused)
      if (!this.#refused.has(port)) log(`This node cannot publish port ${port}: ${reason}`);
    for (const port of held) if (this.#refused.has(port)) log(`Port ${port} is published now`);
    const isSame =
      held.length === this.#held.size &&
      held.every((port) => this.#held.has(port)) &&
      refused.every(([port]) => this.#refused.has(port));
    this.#held = new Set(held);
    this.#refused = new Map(refused);
    if (!isSame) onChange();
  }
}

/** Without `replaced`, the change has all rows. */
function changeOf<Key, Row>(
  rows: ReadonlyMap<Key, Row>,
  replaced: readonly Replaced<Row>[] | undefined,
  keyOf: (row: Row) => Key,
): { upsert: Row[]; remove: Key[] } {
  if (replaced === undefined) return { upsert: [...rows.values()], remove: [] };
  const keys = replaced.flatMap(({ before, after }) => after ?? before ?? []).map(keyOf);
  return { upsert: keys.flatMap((key) => rows.get(key) ?? []), remove: keys };
}

/** Ends the agent of a folder, even if the folder is gone. Its ports are free afterwards. */
export async function endAgent(folder: string): Promise<void> {
  await killAgents(folder);
  // This also ends the agents that have retired.
  await rm(join(folder, SOCKET_NAME), { force: true });
}
