import { createServer, type IncomingMessage, type Server } from "node:http";
import type { Socket } from "node:net";
import { ERRORS, fault, faultOf, messageOf, OrchError } from "../../lib/errors.ts";
import type { TaskId } from "../../state/ids.ts";
import { nodeAddress } from "../../state/overlay/addresses.ts";
import type { EndpointRow } from "../../state/overlay/rows.ts";
import { targetsOf } from "../../state/overlay/targets.ts";
import {
  type ProxiedService,
  traefikConfiguration,
} from "../../state/overlay/traefik/configuration.ts";
import { proxiedSchema } from "../../contract/overlay.ts";
import type { LocalNode } from "../local-node.ts";
import { PROVIDER_PORT } from "./site.ts";
import type { LocalOverlay } from "./inspection/local-overlay.ts";

const FOLLOW_MS = 500;
const MANAGER_MS = 1_000;
const IDLE_MS = 5_000;
/** Any container can connect, and this process also runs Raft. */
const CONNECTIONS_PER_FOLLOW = 4;
const MAX_OPEN = 8;

type Local = Pick<LocalNode, "request">;
type Rows = Pick<LocalOverlay, "site" | "directory" | "silent">;

interface Client {
  open: number;
  recent: number;
  /** The manager's last answer. */
  services: readonly ProxiedService[] | null;
  logged: readonly string[];
}

/**
 * Serves Traefik's HTTP provider to this node's containers. A caller is known by its address, which
 * the firewall does not let it forge. The labels come from the manager. The tasks come from this
 * node's own rows, so that a proxy avoids a dead machine even without a manager.
 */
export class TraefikProvider {
  readonly #local: Local;
  readonly #overlay: Rows;
  readonly #log: (line: string) => void;
  readonly #clients: Map<TaskId, Client> = new Map();
  readonly #timer: NodeJS.Timeout;
  #server: Server | null = null;
  #host: string | null = null;
  #error = "";

  constructor(local: Local, overlay: Rows, log: (line: string) => void) {
    this.#local = local;
    this.#overlay = overlay;
    this.#log = log;
    this.#timer = setInterval(() => this.#follow(), FOLLOW_MS).unref();
    this.#follow();
  }

  close(): void {
    clearInterval(this.#timer);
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
      const send = (status: number, body: unknown): void => {
        response.writeHead(status, { "content-type": "application/json", connection: "close" });
        response.end(JSON.stringify(body));
      };
      this.#answer(request).then(
        (body) => send(200, body),
        (error: unknown) => send(ERRORS[faultOf(error).code].status, faultOf(error)),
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
        this.#log(`The endpoint for Traefik has failed: ${text}`);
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
    const client = this.#clients.get(row.task) ?? {
      open: 0,
      recent: 0,
      services: null,
      logged: [],
    };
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

  async #answer({ socket, url = "" }: IncomingMessage): Promise<unknown> {
    const caller = this.#callerOf(socket);
    const asked = /^\/traefik(?:\?exposedByDefault=(true|false))?$/i.exec(url);
    if (caller === undefined || asked === null)
      throw new OrchError(
        fault(
          "not-found",
          "There is no such page",
          "Ask for /traefik or /traefik?exposedByDefault=false.",
        ),
      );
    const { row, client } = caller;
    const labelled = await this.#read(row.task, client);
    const { directory, silent } = this.#overlay;
    const services = labelled.map((service) => {
      const reachable = directory
        .endpointsOf(service.key)
        .filter(({ networks }) => networks.some((key) => row.networks.includes(key)));
      return { ...service, addresses: targetsOf(reachable, silent).map(({ address }) => address) };
    });
    const { configuration, problems } = traefikConfiguration(
      services,
      asked[1]?.toLowerCase() !== "false",
    );
    this.#report(client, problems);
    return configuration;
  }

  /** Throws if the labels are unknown, because Traefik keeps its routes after an error. */
  async #read(task: TaskId, client: Client): Promise<readonly ProxiedService[]> {
    const read = { kind: "read", query: { kind: "proxied", task }, stale: false } as const;
    let response = await this.#local.request(read, MANAGER_MS);
    if (response.kind === "refused" && response.fault.code !== "forbidden") {
      if (client.services !== null) return client.services;
      response = await this.#local.request({ ...read, stale: true }, MANAGER_MS);
    }
    if (response.kind === "ok") {
      client.services = proxiedSchema.parse(response.body);
      return client.services;
    }
    client.services = null;
    const { code, message, hint } = response.fault;
    // Traefik's own log shows only the status.
    if (code === "forbidden") this.#report(client, [`${message}. ${hint}`]);
    throw new OrchError(response.fault);
  }

  #report(client: Client, problems: readonly string[]): void {
    for (const problem of problems) if (!client.logged.includes(problem)) this.#log(problem);
    client.logged = problems;
  }
}
