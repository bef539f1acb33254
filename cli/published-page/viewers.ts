import type { WebSocket } from "ws";
import type { PageServerSettings, Right } from "../../contract/page.ts";
import type { TokenHolder } from "../../contract/access/tokens.ts";
import { formatApiToken, parseApiToken } from "../../io/api-token.ts";
import { Repeated } from "../../io/repeated.ts";
import { present } from "../../lib/assert.ts";
import { fault, faultOf, OrchError } from "../../lib/errors.ts";
import { Client } from "../client/client.ts";
import { parseHost } from "../client/endpoint.ts";
import { orchWith } from "../output/command-line.ts";
import { Session, type Shared } from "../ui/session.ts";
import { Views } from "../ui/views.ts";
import { Watcher } from "../ui/watcher.ts";
import { hasEnded, type Login } from "./login.ts";

/** docs/reference/monitoring.md states these limits of one node. */
export const LIMITS = { tokens: 32, tabsPerToken: 16, messagesPerCheck: 100 } as const;
/** How often the token of an open page is checked again. */
const CHECK_MS = 2_000;
/** An election takes less. */
const CALL_MS = 10_000;

interface Tab {
  readonly login: Login;
  /** How many it has sent since the last check. */
  messages: number;
}

interface Viewer {
  readonly shared: Shared;
  readonly tabs: Map<WebSocket, Tab>;
  readonly checks: Repeated;
}

/** The open pages, by token. Nothing that one token has read is shared with another. */
export class Viewers {
  readonly #settings: Pick<PageServerSettings, "domain" | "apiSocket">;
  readonly #byId = new Map<string, Viewer>();

  constructor(settings: Pick<PageServerSettings, "domain" | "apiSocket">) {
    this.#settings = settings;
  }

  /** Asks the manager whose token this is. Throws OrchError, with `unauthorized` if nobody's. */
  async identify(token: string): Promise<TokenHolder> {
    const client = this.#clientOf(token);
    try {
      return await holderOf(client);
    } finally {
      await client.close();
    }
  }

  /** Ends a login on all nodes. Throws OrchError if it may still work. */
  async logOut({ id, token }: Login): Promise<void> {
    const client = this.#clientOf(token);
    try {
      await client.write("POST /v1/caller/logouts", { body: { login: id } });
    } catch (error) {
      // A revoked token has no logins, and before its upgrade is finalized a cluster notes none.
      const { code, message: why } = faultOf(error);
      if (code === "unauthorized" || code === "too-old") return;
      const message = `This browser is logged out, but a copy of its cookie may still work: ${why}`;
      const hint =
        "If somebody may have a copy, end all logins of the token with `orch token revoke`.";
      throw new OrchError(fault(code, message, hint), error);
    } finally {
      await client.close();
    }
  }

  /** Throws OrchError `overloaded` unless this token may open a further page. */
  requireRoom({ id }: TokenHolder): void {
    const tabs = this.#byId.get(id)?.tabs.size;
    if (tabs === undefined ? this.#byId.size < LIMITS.tokens : tabs < LIMITS.tabsPerToken) return;
    const message = `Too many pages are open ${tabs ? "with this token" : "on this node"}`;
    throw new OrchError(fault("overloaded", message, "Close one of them."));
  }

  /** Serves a page until it closes, its login ends, or the manager does not confirm its token. */
  serve(tab: WebSocket, login: Login, holder: TokenHolder): void {
    const { token, untilMs } = login;
    const viewer = this.#byId.get(holder.id) ?? this.#newViewer(token, holder);
    const { shared, tabs, checks } = viewer;
    this.#byId.set(holder.id, viewer);
    const own: Tab = { login, messages: 0 };
    tabs.set(tab, own);
    const expiry = setTimeout(() => tab.terminate(), untilMs - Date.now());
    const unsubscribe = shared.watcher.subscribe(() => {
      const { link } = shared.watcher;
      if (link.kind === "unreachable" && link.fault.code === "unauthorized") tab.terminate();
    });
    tab.on("message", () => {
      own.messages += 1;
      if (own.messages > LIMITS.messagesPerCheck) tab.terminate();
    });
    tab.once("close", () => {
      clearTimeout(expiry);
      unsubscribe();
      tabs.delete(tab);
      if (tabs.size > 0) return;
      this.#byId.delete(holder.id);
      checks.stop();
      void shared.client.close();
    });
    new Session(tab, shared).start();
  }

  #newViewer(token: string, holder: TokenHolder): Viewer {
    const [client, orch] = [this.#clientOf(token), orchWith(["orch"])];
    const [watcher, tabs] = [new Watcher(client), new Map<WebSocket, Tab>()];
    const checks = new Repeated(async () => {
      const confirmed = await holderOf(client).catch(() => null);
      for (const [tab, own] of tabs) {
        if (confirmed === null || hasEnded(own.login, confirmed)) tab.terminate();
        own.messages = 0;
      }
      return CHECK_MS;
    });
    checks.runWithin(CHECK_MS);
    const shared: Shared = {
      client,
      watcher,
      views: new Views(client, watcher, orch),
      orch,
      isReadOnly: holder.role === "view",
      denied: deniedTo(holder),
      stamp: { sender: "the published page" },
    };
    return { shared, tabs, checks };
  }

  /** Refuses any text but an API token, because the socket would take it for an admin's. */
  #clientOf(text: string): Client {
    const token = parseApiToken(text);
    if ("code" in token) throw new OrchError(token);
    const { domain, apiSocket } = this.#settings;
    // With TLS, the node would count the wrong tokens of strangers against all its clients.
    const socket = parseHost(`unix://${apiSocket}`, null);
    const endpoints = [{ ...socket, host: domain, token: formatApiToken(token) }];
    return new Client({ endpoints, timeoutMs: CALL_MS, onConnected: () => undefined });
  }
}

async function holderOf(client: Client): Promise<TokenHolder> {
  return present((await client.get("/v1/caller")).token, "the node has seen the token");
}

/** This only hides parts of the page. The API refuses them anyway. */
function deniedTo({ role, jobs }: TokenHolder): readonly Right[] {
  const has = { specs: role !== "view", drains: role === "admin", images: jobs.length === 0 };
  return (["specs", "drains", "images"] as const).filter((right) => !has[right]);
}
