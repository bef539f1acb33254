import { OrchError } from "../../../lib/errors.ts";
import type { TaskId } from "../../../state/ids.ts";
import { targetsOf } from "../../../state/overlay/targets.ts";
import {
  type ProxiedService,
  traefikConfiguration,
} from "../../../state/overlay/traefik/configuration.ts";
import { proxiedSchema } from "../../../contract/overlay.ts";
import type { LocalNode } from "../../local-node.ts";
import type { LocalOverlay } from "./inspection/local-overlay.ts";
import { jsonContent, type PageCaller, type PageContent, type TaskPage } from "./task-server.ts";

const MANAGER_MS = 1_000;

type Local = Pick<LocalNode, "request">;
type Rows = Pick<LocalOverlay, "directory" | "silent">;

interface Client {
  /** The manager's last answer. */
  services: readonly ProxiedService[] | null;
  logged: readonly string[];
}

/**
 * The page for Traefik's HTTP provider. The labels come from the manager. The tasks come from this
 * node's own rows, so that a proxy avoids a dead machine even without a manager.
 */
export class TraefikProvider implements TaskPage {
  readonly url: RegExp = /^\/traefik(?:\?exposedByDefault=(?:true|false))?$/i;
  readonly #local: Local;
  readonly #overlay: Rows;
  readonly #log: (line: string) => void;
  readonly #clients: WeakMap<object, Client> = new WeakMap();

  constructor(local: Local, overlay: Rows, log: (line: string) => void) {
    this.#local = local;
    this.#overlay = overlay;
    this.#log = log;
  }

  async answer({ row, client: caller }: PageCaller, url: string): Promise<PageContent> {
    const client = this.#clients.get(caller) ?? { services: null, logged: [] };
    this.#clients.set(caller, client);
    const labelled = await this.#read(row.task, client);
    const { directory, silent } = this.#overlay;
    const services = labelled.map((service) => {
      const reachable = directory
        .endpointsOf(service.key)
        .filter(({ networks }) => networks.some((key) => row.networks.includes(key)));
      return { ...service, addresses: targetsOf(reachable, silent).map(({ address }) => address) };
    });
    const { configuration, problems } = traefikConfiguration(services, !/=false$/i.test(url));
    this.#report(client, problems);
    return jsonContent(configuration);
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
