import { createHash } from "node:crypto";
import type { Socket } from "node:net";
import { text } from "node:stream/consumers";
import { dial } from "../../../../runtime/daemon/renewal.ts";
import type { KeyPair } from "../certificates/kinds.ts";
import { SOCKET_NAME } from "./config.ts";
import { CERTIFICATE_LIST } from "./setup.ts";
import { shownOpen, shownTable, TABLE, type Table } from "./counters.ts";
import { LINES_TABLE, shownSkipped } from "./logging.ts";
import { type Entries, MAP_NAMES, type MapName, type Maps, shownEntries } from "./maps.ts";
import { type ServerStats, shownStats } from "./servers.ts";

/** A HAProxy that says nothing for this long counts as hung. */
const ANSWER_MS = 10_000;
/** A line must fit into one buffer, also with a last command of 11,300 characters. */
const LINE_CHARACTERS = 16_000;

export interface Running {
  readonly pid: number;
  readonly version: string;
  /** See `configText`. */
  readonly mark: string;
}

export interface Counted extends Running {
  readonly table: Table;
  /** How many lines of the access log the process has left out. */
  readonly skipped: number;
  /** How many open requests have yet to get their line. It is 0 without an access log. */
  readonly unlogged: number;
}

/** A domain may be longer than the name of a file. */
export function certificateFile(domain: string): string {
  return `${createHash("sha256").update(domain).digest("hex").slice(0, 32)}.pem`;
}

export function pemOf({ chain, key }: KeyPair): string {
  return `${chain}\n${key}\n`.replaceAll(/\s*\n\s*/g, "\n");
}

/** Talks to the socket of the HAProxy in a folder. Each call throws if HAProxy does not answer. */
export class Admin {
  readonly #folder: string;

  constructor(folder: string) {
    this.#folder = folder;
  }

  async info(): Promise<Running> {
    return runningOf(await this.#ask("show info"));
  }

  async counted(): Promise<Counted> {
    return (await this.countLater())();
  }

  /** Connects now, so the function reaches the same process during a reload. Call it once. */
  async countLater(): Promise<() => Promise<Counted>> {
    const socket = await dial(this.#folder, SOCKET_NAME);
    return async () => {
      const answer = await askOn(socket, `show info;show table ${TABLE};show table ${LINES_TABLE}`);
      const [routes = "", lines = ""] = answer.split(`# table: ${LINES_TABLE},`);
      const unlogged = lines === "" ? 0 : shownOpen(routes);
      return {
        ...runningOf(answer),
        table: shownTable(routes),
        skipped: shownSkipped(lines),
        unlogged,
      };
    };
  }

  async hasAllMaps(): Promise<boolean> {
    const listed = await this.#ask("show map");
    return MAP_NAMES.every((name) => listed.includes(`(${name}.map)`));
  }

  async stats(): Promise<ReadonlyMap<string, ServerStats>> {
    return shownStats(await this.#ask("show stat -1 4 -1"));
  }

  /** Returns false if the server still has a connection. */
  async removeServer(server: string): Promise<boolean> {
    return (await this.#ask(`del server ${server}`)).startsWith("Server deleted");
  }

  async maps(): Promise<Maps> {
    const read = async (name: MapName): Promise<Entries> =>
      shownEntries(await this.#ask(`show map ${name}.map`));
    return {
      names: await read("names"),
      targets: await read("targets"),
      headers: await read("headers"),
      subnets: await read("subnets"),
      logins: await read("logins"),
      guards: await read("guards"),
      pools: await read("pools"),
      routes: await read("routes"),
      domains: await read("domains"),
      node: await read("node"),
    };
  }

  /** Runs commands that change maps and servers. */
  async perform(commands: readonly string[]): Promise<void> {
    let line = "";
    for (const [at, command] of commands.entries()) {
      line += line === "" ? command : `;${command}`;
      if (line.length < LINE_CHARACTERS && at < commands.length - 1) continue;
      const answer = (await this.#ask(line)).replaceAll("New server registered.", "").trim();
      line = "";
      if (answer !== "") throw new Error(`HAProxy refuses a change: ${answer}`);
    }
  }

  /** Adds or replaces the certificate of a domain. Returns null, or why HAProxy refuses it. */
  async putCertificate(domain: string, pair: KeyPair, isNew: boolean): Promise<string | null> {
    const file = certificateFile(domain);
    // An earlier process of the node may have ended in the middle of these steps.
    await this.#ask(`abort ssl cert ${file}`);
    if (isNew) await this.removeCertificate(domain);
    if (isNew) await this.#ask(`new ssl cert ${file}`);
    const set = await this.#ask(`set ssl cert ${file} <<\n${pemOf(pair)}`);
    const committed = set.startsWith("Transaction")
      ? await this.#ask(`commit ssl cert ${file}`)
      : set;
    const listed =
      committed.includes("Success!") && isNew
        ? await this.#ask(`add ssl crt-list ${CERTIFICATE_LIST} <<\n${file} ${domain}\n`)
        : committed;
    if (listed.includes("Success!")) return null;
    await this.#ask(`abort ssl cert ${file}`);
    return listed;
  }

  async removeCertificate(domain: string): Promise<void> {
    const file = certificateFile(domain);
    await this.#ask(`del ssl crt-list ${CERTIFICATE_LIST} ${file};del ssl cert ${file}`);
  }

  /** Calls `onEnd` as soon as the process ends. Returns a function that stops watching. */
  async watch(onEnd: () => void): Promise<() => void> {
    const socket = await dial(this.#folder, SOCKET_NAME);
    socket?.unref().resume().once("close", onEnd);
    return () => void socket?.off("close", onEnd).destroy();
  }

  async #ask(line: string): Promise<string> {
    return askOn(await dial(this.#folder, SOCKET_NAME), line);
  }
}

async function askOn(socket: Socket | null, line: string): Promise<string> {
  if (socket === null || socket.destroyed) throw new Error("HAProxy has ended");
  socket.setTimeout(ANSWER_MS, () => socket.destroy(new Error("HAProxy does not answer")));
  socket.write(`${line}\n`);
  return (await text(socket)).trim();
}

function runningOf(info: string): Running {
  const field = (name: string): string => new RegExp(`^${name}: (.*)$`, "m").exec(info)?.[1] ?? "";
  if (field("Pid") === "") throw new Error("HAProxy has ended");
  return { pid: Number(field("Pid")), version: field("Version"), mark: field("description") };
}
