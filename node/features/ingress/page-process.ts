import type { ChildProcess } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { PAGE_HEARTBEAT_MS, type PageServerSettings } from "../../../contract/page.ts";
import { spawnTied } from "../../../io/tied.ts";
import { plain } from "../../../lib/plain.ts";
import { programFile } from "../../../runtime/installation.ts";
import { same } from "../../../state/equal.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { INNER_FOLDER } from "./haproxy/setup.ts";
import type { PageOffer } from "./page-offer.ts";

/** The name of the server's socket among HAProxy's inner ones. */
const SOCKET = "page.sock";
/** A server that needs more memory ends, and is started again. */
const MEMORY_FLAGS = ["--max-old-space-size=512", "--max-semi-space-size=4"];
const RESTART_MS = 2_000;
/** The node counts these and reads no clock, so that its own stall does not end the server. */
const MAX_MISSED_HEARTBEATS = 10;
const COMPLAINT_CHARACTERS = 300;

/** Without a problem, a server that does not serve is starting. */
export const pageReportSchema = z.object({
  domain: z.string(),
  isServing: z.boolean(),
  problem: z.string().nullable(),
});
export interface PageReport extends DataOf<typeof pageReportSchema> {}

interface Parts {
  /** That of HAProxy. */
  readonly folder: string;
  readonly apiSocket: string;
  readonly log: (line: string) => void;
}

/** Runs the page's server beside this node's HAProxy. It is a client, and ends with the node. */
export class PageProcess {
  readonly #parts: Parts;
  #offer: PageOffer | undefined;
  #child: ChildProcess | null = null;
  #isServing = false;
  #problem: string | null = null;
  #startedMs = -Infinity;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Undefined unless this node is to serve the page. */
  get report(): PageReport | undefined {
    const [isServing, problem] = [this.#isServing, this.#problem];
    return this.#offer && { domain: this.#offer.domain, isServing, problem };
  }

  /** Call this again and again while HAProxy runs. It does not wait for the server. */
  follow(offer: PageOffer | undefined): void {
    const inner = join(this.#parts.folder, INNER_FOLDER);
    // The folder is made anew for a HAProxy that replaces a killed one.
    if (!same(offer, this.#offer) || (this.#isServing && !existsSync(join(inner, SOCKET)))) {
      this.#child?.kill("SIGKILL");
      [this.#offer, this.#child, this.#isServing, this.#problem] = [offer, null, false, null];
      this.#startedMs = -Infinity;
    }
    if (offer && this.#child === null && performance.now() - this.#startedMs >= RESTART_MS)
      this.#start(inner, { ...offer, socket: SOCKET, apiSocket: this.#parts.apiSocket });
  }

  #start(cwd: string, settings: PageServerSettings): void {
    const words = [...MEMORY_FLAGS, programFile("cli"), "page-server"];
    const child = spawnTied(process.execPath, words, { cwd });
    [this.#child, this.#startedMs] = [child, performance.now()];
    let complaint = "";
    // A start has no limit, because a busy machine would never finish one.
    let missed = -Infinity;
    const watch = setInterval(() => {
      if (++missed <= MAX_MISSED_HEARTBEATS) return;
      complaint = "it hung";
      child.kill("SIGKILL");
    }, PAGE_HEARTBEAT_MS).unref();
    const ended = (reason: string): void => {
      clearInterval(watch);
      if (this.#child !== child) return;
      if (reason !== this.#problem) this.#parts.log(`The page's server has ended: ${reason}`);
      [this.#child, this.#isServing, this.#problem] = [null, false, reason];
    };
    child.on("error", ({ message }) => ended(message));
    child.on("close", (code, signal) => ended(plain(complaint.trim()) || String(signal ?? code)));
    child.stderr.on("data", (text: Buffer) => {
      complaint = (complaint + text.toString()).slice(0, COMPLAINT_CHARACTERS);
    });
    child.stdout.on("data", () => {
      missed = 0;
      if (this.#child === child) [this.#isServing, this.#problem] = [true, null];
    });
    // Other users can read a command line.
    child.stdin.on("error", () => undefined).end(JSON.stringify(settings));
  }
}
