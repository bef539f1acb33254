import type { Socket as UdpSocket } from "node:dgram";
import type { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Answer } from "dns-packet";
import { isInRange } from "../../../../lib/net/ip-range.ts";
import { nodeAddress } from "../../../../state/overlay/addresses.ts";
import type { Names } from "../../../../state/overlay/names.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";
import { type EngineDns, ifAny } from "../resolv-conf.ts";
import { NAME_SERVER_PORT, type Site } from "../site.ts";
import { CODES, framed, framesOf, type Query, readQuery, writeAnswer } from "./dns-message.ts";
import { FairQueue } from "./fair-queue.ts";
import { listenTcp, listenUdp, rotated, sendUdp, untilQuiet, withdraw } from "./sockets.ts";
import {
  type MachineResolvers,
  isOutside,
  machineResolvers,
  plainName,
  Upstream,
} from "./upstream.ts";

const TTL_SECONDS = 1;
/** The resolver of the C library gives up after 5 s. */
const FORWARD_MS = 4_000;
/** A name without a dot is most likely a service that does not exist. */
const SHORT_NAME_MS = 500;
const IDLE_MS = 10_000;
const RECEIVE_BUFFER_BYTES = 4 * 1024 * 1024;

/** The limits for one caller. */
const MAX_QUERIES_PER_SECOND = 5_000;
const MAX_FORWARDS = 256;
const MAX_CONNECTIONS = 32;

/** What the server remembers of one caller. */
interface Account {
  queries: number;
  forwards: number;
  connections: number;
  /** The questions of this second and of the last one that got an empty answer. */
  empty: readonly [Set<string>, Set<string>];
}

/** Answers the lookups of one node's containers, over UDP and TCP. */
export class NameServer {
  /** These come before the machine's settings, and after those of a service. */
  engineDns: EngineDns | undefined;
  readonly #site: Site;
  readonly #names: Names;
  readonly #upstream: Upstream = new Upstream();
  readonly #queue: FairQueue = new FairQueue();
  /** By address. All addresses outside the node's subnet share one account. */
  readonly #accounts: Map<string, Account> = new Map();
  #machine: MachineResolvers = machineResolvers();
  #udp: UdpSocket | null = null;
  #unanswered = 0;
  #second = 0;

  constructor(site: Site, names: Names) {
    this.#site = site;
    this.#names = names;
  }

  /** Begins to listen, unless it already does. Throws if that is not possible. */
  async open(): Promise<void> {
    if (this.#udp !== null) return;
    const own = nodeAddress(this.#site.subnet);
    const udp = await listenUdp(own, NAME_SERVER_PORT);
    try {
      this.#answerOn(udp);
      await listenTcp(own, NAME_SERVER_PORT, (socket) => void this.#serve(socket));
    } catch (error) {
      udp.close();
      throw error;
    }
    this.#udp = udp;
  }

  #answerOn(udp: UdpSocket): void {
    udp.setRecvBufferSize(RECEIVE_BUFFER_BYTES);
    udp.on("message", (bytes, { address, port }) => {
      this.#queue.add(this.#accountOf(address), () => {
        this.#unanswered += 1;
        this.#answer(address, bytes, false)
          .then((answer) => (answer === null ? undefined : sendUdp(udp, answer, port, address)))
          // A forged packet can have port 0, to which nothing can be sent.
          .catch(() => undefined)
          .finally(() => (this.#unanswered -= 1));
      });
    });
  }

  /** Leaves the lookups over UDP to the agent's successor. */
  async retire(): Promise<void> {
    if (this.#udp === null) return;
    withdraw(this.#udp);
    await untilQuiet(() => this.#unanswered === 0 && this.#queue.isIdle, 2 * FORWARD_MS);
    this.#udp.close();
  }

  /** Queries call this instead of a timer, so that an agent without them does not wake up. */
  #followSeconds(): void {
    const [before, second] = [this.#second, Math.floor(performance.now() / 1_000)];
    if (second === before) return;
    this.#second = second;
    this.#machine = machineResolvers();
    for (const account of this.#accounts.values()) {
      account.queries = 0;
      account.empty = [new Set(), second === before + 1 ? account.empty[0] : new Set()];
    }
  }

  #accountOf(address: string): Account {
    const key = this.#accounts.has(address) || isInRange(address, this.#site.subnet) ? address : "";
    let account = this.#accounts.get(key);
    account ??= { queries: 0, forwards: 0, connections: 0, empty: [new Set(), new Set()] };
    this.#accounts.set(key, account);
    return account;
  }

  async #serve(socket: Socket): Promise<void> {
    const address = socket.remoteAddress ?? "";
    const account = this.#accountOf(address);
    account.connections += 1;
    socket.setTimeout(IDLE_MS, () => socket.destroy());
    try {
      if (account.connections > MAX_CONNECTIONS) return;
      for await (const bytes of framesOf(socket)) {
        const answer = await this.#answer(address, bytes, true);
        if (answer === null) return;
        await new Promise((resolve) => socket.write(framed(answer), resolve));
        // One chunk can hold thousands of queries, and other callers must not wait for them.
        await nextTurn();
      }
    } catch {
      // The caller has gone.
    } finally {
      account.connections -= 1;
      socket.destroy();
    }
  }

  /** Null means that the message gets no answer. */
  async #answer(address: string, bytes: Buffer, isTcp: boolean): Promise<Buffer | null> {
    this.#followSeconds();
    const account = this.#accountOf(address);
    account.queries += 1;
    const query = account.queries > MAX_QUERIES_PER_SECOND ? null : readQuery(bytes, isTcp);
    if (query === null) return null;
    const caller = this.#names.taskAt(address);
    if (caller?.node !== this.#site.node) return writeAnswer(query, CODES.refused);
    return (
      this.#byName(query, caller, account) ??
      this.#byAddress(query, caller) ??
      this.#forward(query, caller, account)
    );
  }

  #byName(query: Query, caller: EndpointRow, { empty }: Account): Buffer | null {
    const { name, type } = query.question;
    const asked = `${type} ${name.toLowerCase()}`;
    const addresses = this.#names.resolve(caller, name);
    if (addresses === null) {
      // After an empty answer for `db`, a resolver appends its search domains. The caller did not
      // mean the outside host `db.corp.example`, so it gets an empty answer again.
      const domains = caller.searchDomains ?? ifAny(this.engineDns?.search);
      const isSearch = (domains?.map(plainName) ?? this.#machine.search).some(
        (domain) =>
          asked.endsWith(`.${domain}`) &&
          empty.some((questions) => questions.has(asked.slice(0, -domain.length - 1))),
      );
      return isSearch ? writeAnswer(query, CODES.ok) : null;
    }
    // A mail server often has its public domain as an alias, and still needs that domain's records.
    const isForAddress = ["A", "AAAA", "ANY", "CNAME"].includes(type);
    if (!isForAddress && name.includes(".") && !caller.isInternal) return null;
    const own = addresses[0] === caller.address ? [caller.address] : [];
    const ordered = [...own, ...rotated(addresses.slice(own.length))];
    const records = (["A", "ANY"].includes(type) ? ordered : []).map((data): Answer => ({
      type: "A",
      name,
      ttl: TTL_SECONDS,
      data,
    }));
    if (records.length === 0) empty[0].add(asked);
    return writeAnswer(query, CODES.ok, records);
  }

  #byAddress(query: Query, caller: EndpointRow): Buffer | null {
    const { name, type } = query.question;
    const address = /^([\d.]+)\.in-addr\.arpa$/i.exec(name)?.[1]?.split(".").toReversed().join(".");
    if (address === undefined || !isInRange(address, this.#site.range)) return null;
    const data = this.#names.nameOf(caller, address);
    if (data === null) return writeAnswer(query, CODES.noSuchName);
    const records = type === "PTR" ? [{ type, name, ttl: TTL_SECONDS, data }] : [];
    return writeAnswer(query, CODES.ok, records);
  }

  async #forward(query: Query, caller: EndpointRow, account: Account): Promise<Buffer> {
    if (caller.isInternal) return writeAnswer(query, CODES.noSuchName);
    if (account.forwards >= MAX_FORWARDS) return writeAnswer(query, CODES.failure);
    const { name, type } = query.question;
    const isShort = !name.includes(".") && (type === "A" || type === "AAAA");
    const own = caller.resolvers.filter((server) => this.#mayAsk(caller, server));
    const servers = ifAny(own) ?? ifAny(this.engineDns?.servers) ?? this.#machine.servers;
    account.forwards += 1;
    const answer = await this.#upstream
      .ask(query, servers, isShort ? SHORT_NAME_MS : FORWARD_MS)
      .finally(() => (account.forwards -= 1));
    return answer ?? writeAnswer(query, isShort ? CODES.noSuchName : CODES.failure);
  }

  /** The agent must not reach for a caller what the caller itself cannot reach. */
  #mayAsk(caller: EndpointRow, server: string): boolean {
    if (!isOutside(server) || server === nodeAddress(this.#site.subnet)) return false;
    return !isInRange(server, this.#site.range) || this.#names.nameOf(caller, server) !== null;
  }
}
