import { createServer, type IncomingMessage, type Server } from "node:http";
import type { Socket } from "node:net";
import { ERRORS, fault, faultOf, messageOf, OrchError } from "../../../lib/errors.ts";
import { every } from "../../../runtime/pulse.ts";
import type { TaskId } from "../../../state/ids.ts";
import { nodeAddress } from "../../../state/overlay/addresses.ts";
import type { EndpointRow } from "../../../state/overlay/rows.ts";
import { PROVIDER_PORT } from "./site.ts";
import type { LocalOverlay } from "./inspection/local-overlay.ts";

const FOLLOW_MS = 500;
/** This is longer than any page waits for the manager. */
const IDLE_MS = 10_000;
/** Any container can connect, and this process also runs Raft. */
const CONNECTIONS_PER_FOLLOW = 4;
const MAX_OPEN = 8;

type Rows = Pick<LocalOverlay, "site" | "directory">;

interface Client {
  open: number;
  recent: number;
}

export interface PageCaller {
  readonly row: EndpointRow;
  /** The same object for all requests of a task, so a page can use it as the key of a WeakMap. */
  readonly client: object;
}

export interface PageContent {
  readonly contentType: string;
  readonly text: string;
}

export interface TaskPage {
  /** Matches the path with its query. */
  readonly url: RegExp;
  /** Decides itself what the caller may see. Throws OrchError. */
  readonly answer: (caller: PageCaller, url: string) => Promise<PageContent>;
}

export function jsonContent(body: unknown): PageContent {
  return { contentType: "application/json", text: JSON.stringify(body) };
}

/**
 * Serves pages to this node's containers, at `orch.internal`. A caller is known by its address,
 * which the firewall does not let it forge.
 */
export class TaskServer {
  readonly #pages: readonly TaskPage[];
  readonly #overlay: Rows;
  readonly #log: (line: string) => void;
  readonly #clients: Map<TaskId, Client> = new Map();
  readonly #stopFollowing: () => void;
  #server: Server | null = null;
  #host: string | null = null;
  #error = "";

  constructor(pages: readonly TaskPage[], overlay: Rows, log: (line: string) => void) {
    this.#pages = pages;
    this.#overlay = overlay;
    this.#log = log;
    this.#stopFollowing = every(FOLLOW_MS, () => this.#follow());
    this.#follow();
  }

  close(): void {
    this.#stopFollowing();
    this.#server?.close().closeAllConnections();
  }

  /** Listens on the node's present address, and forgets tasks that have ended. */
  #follow(): void {
    const { site, directory } = this.#overlay;
    for (const [task, client] of this.#clients) {
      client.recent = 0;
      if (!directory.endpoints.has(task)) this.#clients.delete(task);
    }
    const host = site && nodeAddress(site.subnet);
    if (host === this.#host) return;
    this.#server?.close().closeAllConnections();
    this.#host = host;
    this.#server = host === null ? null : this.#listen(host);
  }

  #listen(host: string): Server {
    const server = createServer((request, response) => {
      const send = (status: number, { contentType, text }: PageContent): void => {
        response.writeHead(status, { "content-type": contentType, connection: "close" });
        response.end(text);
      };
      this.#answer(request).then(
        (content) => send(200, content),
        (error: unknown) => send(ERRORS[faultOf(error).code].status, jsonContent(faultOf(error))),
      );
    });
    server.maxRequestsPerSocket = 1;
    server.on("dropRequest", (_request, socket) => socket.destroy());
    server.on("connection", (socket) => this.#admit(socket));
    server.on("error", (error) => {
      this.#host = null;
      // The address appears a moment after the node has learned its subnet.
      const text = messageOf(error);
      if (text !== this.#error && !text.includes("EADDRNOTAVAIL"))
        this.#log(`The endpoint for Traefik and Prometheus has failed: ${text}`);
      this.#error = text;
    });
    return server.setTimeout(IDLE_MS).listen(PROVIDER_PORT, host);
  }

  #callerOf({ remoteAddress }: Socket): { row: EndpointRow; client: Client } | undefined {
    const { site, directory } = this.#overlay;
    const row =
      site === null
        ? undefined
        : directory.endpointsOn(site.node).find(({ address }) => address === remoteAddress);
    if (row === undefined) return undefined;
    const client = this.#clients.get(row.task) ?? { open: 0, recent: 0 };
    this.#clients.set(row.task, client);
    return { row, client };
  }

  #admit(socket: Socket): void {
    const client = this.#callerOf(socket)?.client;
    if (
      client === undefined ||
      client.open >= MAX_OPEN ||
      client.recent >= CONNECTIONS_PER_FOLLOW
    ) {
      socket.destroy();
      return;
    }
    client.open += 1;
    client.recent += 1;
    socket.once("close", () => (client.open -= 1));
  }

  async #answer({ socket, url = "" }: IncomingMessage): Promise<PageContent> {
    const caller = this.#callerOf(socket);
    const page = this.#pages.find((each) => each.url.test(url));
    if (caller !== undefined && page !== undefined) return page.answer(caller, url);
    const hint = "Ask for /traefik, /traefik?exposedByDefault=false or /metrics/cluster.";
    throw new OrchError(fault("not-found", "There is no such page", hint));
  }
}
