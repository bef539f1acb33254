import { createHash } from "node:crypto";
import type { IncomingHttpHeaders } from "node:http";
import { type TokenHolder, tokenHolderSchema } from "../../../contract/access/tokens.ts";
import { isApiToken, parseApiToken } from "../../../io/api-token.ts";
import { within } from "../../../io/waits.ts";
import { type Fault, fault, OrchError } from "../../../lib/errors.ts";
import { siteFault } from "../../../state/access/grants.ts";
import { hasRole, limitFault, roleFault } from "../../../state/tokens.ts";
import { WORKER_REFUSAL } from "../../core/access/forwarded.ts";
import { ROUTE_RULES } from "../../core/access/routes.ts";
import type { Backend } from "../backend.ts";
import type { Route } from "../call.ts";
import { checkOrigin } from "./guard.ts";

/** How long the manager may take to say whose a token is. An election takes less. */
const CHECK_MS = 10_000;
/** How many requests may wait for that at the same time. */
const MAX_CHECKS = 256;

/** The socket and admin.token, which works only on loopback, stand for the node's admin. */
export type Listener = "socket" | "loopback" | "tls";

/** The caller of a request that has a valid token. */
export interface Bearer {
  readonly holder: TokenHolder;
  /** Asks the manager again. Throws OrchError unless it confirms that the token is still valid. */
  readonly confirm: () => Promise<unknown>;
}

type NamedRoute = Pick<Route, "id" | "method" | "path">;

/** Returns null if an Authorization header has the node's admin token. */
type AdminCheck = (authorization: string | undefined) => Fault | null;

/** Finds out who sends a request, and checks that against the rule of its route. */
export class Gate {
  readonly #backend: Pick<Backend, "request" | "isWorker">;
  readonly #checkAdmin: AdminCheck;
  #checks = 0;

  constructor(backend: Pick<Backend, "request" | "isWorker">, checkAdmin: AdminCheck) {
    this.#backend = backend;
    this.#checkAdmin = checkAdmin;
  }

  /**
   * Returns null for the node's admin, and for a route that is open to all. `route` is undefined if
   * the path is unknown. Throws OrchError to refuse the request.
   */
  async admit(
    listener: Listener,
    route: NamedRoute | undefined,
    headers: IncomingHttpHeaders,
  ): Promise<Bearer | null> {
    const foreign = listener === "loopback" ? checkOrigin(headers.host, headers.origin) : null;
    if (foreign !== null) throw new OrchError(foreign);
    const rule = route && ROUTE_RULES[route.id];
    // The open route tells the node's addresses, which are only for users of its machine.
    if (rule?.role === "anyone" && listener !== "tls") return null;
    const { isWorker } = this.#backend;
    if (isWorker && (listener === "tls" || (route !== undefined && rule?.worker !== true)))
      throw new OrchError(WORKER_REFUSAL);
    const sent = isWorker ? "" : (/^Bearer +(.*)$/i.exec(headers.authorization ?? "")?.[1] ?? "");
    if (isApiToken(sent)) {
      const bearer = await this.#identify(sent, Number(headers["orch-timeout"]));
      const refusal = route === undefined ? null : refuseRoute(bearer.holder, route);
      if (refusal !== null) throw new OrchError(refusal);
      return bearer;
    }
    // The socket ignores any other text, because a client may have an old ORCH_TOKEN.
    if (listener === "socket") return null;
    const refusal = listener === "tls" ? NO_TOKEN : this.#checkAdmin(headers.authorization);
    if (refusal !== null) throw new OrchError(refusal);
    return null;
  }

  async #identify(text: string, timeoutMs: number): Promise<Bearer> {
    const token = parseApiToken(text);
    if ("code" in token) throw new OrchError(token);
    if (this.#checks >= MAX_CHECKS) {
      const message = `This node already checks ${MAX_CHECKS} tokens, which is its limit`;
      throw new OrchError(fault("overloaded", message, "Try again in a moment."));
    }
    const digest = createHash("sha256").update(token.secret).digest("hex");
    this.#checks++;
    try {
      const waitMs = timeoutMs >= 1 ? Math.min(timeoutMs, CHECK_MS) : CHECK_MS;
      const holder = await this.#ask(digest, waitMs);
      return { holder, confirm: () => this.#ask(digest, CHECK_MS) };
    } finally {
      this.#checks--;
    }
  }

  async #ask(digest: string, waitMs: number): Promise<TokenHolder> {
    const query = { kind: "token-holder", digest } as const;
    const asked = this.#backend.request({ kind: "read", query, stale: false }, waitMs);
    const response = await within(asked, waitMs);
    if (response?.kind === "ok") return tokenHolderSchema.parse(response.body);
    if (response === null || response.fault.code === "no-manager") throw new OrchError(UNCHECKED);
    throw new OrchError(response.fault);
  }
}

function refuseRoute(holder: TokenHolder, { id, method, path }: NamedRoute): Fault | null {
  const { role = "admin", reach = "all jobs", site } = ROUTE_RULES[id] ?? {};
  if (role !== "anyone" && !hasRole(holder, role))
    return roleFault(holder, `use ${method} ${path}`);
  if (holder.jobs.length === 0) return null;
  // Only the role deploy can have a grant.
  if (site !== undefined && holder.role === "deploy") return siteFault(holder, site);
  return reach === "all jobs" || site !== undefined ? limitFault(holder) : null;
}

const NO_TOKEN = fault(
  "unauthorized",
  "The API requires a token of `orch token create` at this address",
  'Put it into ORCH_TOKEN. Other programs send "Authorization: Bearer <token>".',
);
const UNCHECKED = fault(
  "no-manager",
  "No manager answered in time, so the token cannot be checked",
  "Try again. Without a manager, only the socket and the admin token of a node work.",
);
