import { randomUUID } from "node:crypto";
import type { WebSocket } from "ws";
import { isProblem } from "../../conditions/condition.ts";
import {
  type Action,
  type Answer,
  type LogBatch,
  type PageMessage,
  type PageRequest,
  pageRequestSchema,
  type Right,
  type Subject,
  type View,
} from "../../contract/page.ts";
import { fault, faultOf, OrchError } from "../../lib/errors.ts";
import type { Client } from "../client/client.ts";
import { propose, type Proposal } from "./actions.ts";
import { LogFeed } from "./log-feed.ts";
import { PlotFeed } from "./plot-feed.ts";
import { feedRequests } from "./request-feed.ts";
import type { Views } from "./views.ts";
import type { Watcher } from "./watcher.ts";
import type { Orch } from "../output/command-line.ts";
import type { Stamp } from "../../state/jobs/job-history.ts";

const STATUS_MS = 1_000;
/** A page that has this much unread gets nothing more until it has caught up. */
const MAX_UNREAD_BYTES = 4 << 20;
const POLICY_VIOLATION = 1008;

/** What all pages of one `orch ui` share, or those of one token on a published page. */
export interface Shared {
  readonly client: Client;
  readonly watcher: Watcher;
  readonly views: Views;
  readonly orch: Orch;
  readonly isReadOnly: boolean;
  readonly denied?: readonly Right[];
  /** For the history of jobs. Without it, the sender is this process's user. */
  readonly stamp?: Stamp;
}

interface Showing {
  readonly id: number;
  readonly subject: Subject;
  readonly ended: AbortController;
  /** The last view that the page has got, as JSON. */
  sent: string;
  isBusy: boolean;
  isDue: boolean;
}

/** Serves one open page. The page can ask only for views and actions, and never reaches the API. */
export class Session {
  readonly #socket: WebSocket;
  readonly #shared: Shared;
  #showing: Showing | null = null;
  /** What the last view that the page has got was made from. The watcher may be ahead of it. */
  #basis: Pick<Watcher, "link" | "confirmedMs"> = {
    link: { kind: "connecting" },
    confirmedMs: null,
  };
  /** The last preview. Its key makes a second confirmation harmless. */
  #proposed: (Proposal & { readonly id: number; readonly key: string }) | null = null;

  constructor(socket: WebSocket, shared: Shared) {
    this.#socket = socket;
    this.#shared = shared;
  }

  start(): void {
    const unsubscribe = this.#shared.watcher.subscribe(() => void this.#refresh());
    const statuses = setInterval(() => this.#sendStatus(), STATUS_MS);
    this.#socket
      .on("message", (data: Buffer) => this.#receive(data.toString()))
      .on("error", () => this.#socket.terminate())
      .once("close", () => {
        unsubscribe();
        clearInterval(statuses);
        this.#showing?.ended.abort();
      });
    this.#sendStatus();
  }

  #receive(text: string): void {
    let request: PageRequest;
    try {
      request = pageRequestSchema.parse(JSON.parse(text));
    } catch {
      return this.#socket.close(POLICY_VIOLATION, "This is not a request of the page");
    }
    if (request.kind === "show") return this.#show(request);
    const { id } = request;
    void (
      request.kind === "preview"
        ? this.#preview(id, request.action)
        : this.#confirm(request.preview)
    )
      .catch((error: unknown): Answer => ({ kind: "refused", fault: faultOf(error) }))
      .then((answer) => this.#socket.send(JSON.stringify({ kind: "answer", id, answer })));
  }

  #show({ id, subject, choice }: Extract<PageRequest, { kind: "show" }>): void {
    const { client, watcher } = this.#shared;
    const ended = new AbortController();
    this.#showing?.ended.abort();
    this.#showing = { id, subject, ended, sent: "", isBusy: false, isDue: false };
    void this.#refresh();
    if (choice !== undefined) {
      const feed = new PlotFeed(client, watcher, subject, choice);
      void feed.run((plots) => this.#send({ kind: "plots", id, plots }), ended.signal);
    }
    const send = (batch: LogBatch): boolean => this.#send({ kind: "lines", id, ...batch });
    if (subject.kind === "requests")
      void feedRequests({ client, watcher }, subject, send, ended.signal);
    if (subject.kind !== "logs" || subject.name === null) return;
    const feed = new LogFeed(client, subject.name, subject);
    void feed.run(watcher, send, ended.signal);
  }

  /** Sends the view if it has changed, and then the status that it belongs to. */
  async #refresh(): Promise<void> {
    const showing = this.#showing;
    if (showing === null || this.#shared.watcher.link.kind === "connecting") return;
    showing.isDue = true;
    if (showing.isBusy) return;
    showing.isBusy = true;
    while (showing.isDue && !showing.ended.signal.aborted) {
      showing.isDue = false;
      const { link, confirmedMs } = this.#shared.watcher;
      const view = await this.#shared.views
        .of(showing.subject)
        .catch((error: unknown): View => ({ kind: "fault", fault: faultOf(error) }));
      if (showing.ended.signal.aborted) break;
      const text = JSON.stringify(view);
      if (text !== showing.sent && this.#send({ kind: "view", id: showing.id, view }))
        showing.sent = text;
      if (text === showing.sent) this.#basis = { link, confirmedMs };
      this.#sendStatus();
    }
    showing.isBusy = false;
  }

  async #preview(id: number, action: Action): Promise<Answer> {
    const { client, orch, isReadOnly, denied } = this.#shared;
    const hint = denied ? "Log in with a token that has more rights." : "Leave out --read-only.";
    if (isReadOnly) throw new OrchError(fault("forbidden", "This page is read-only", hint));
    const proposal = await propose(client, action, orch);
    if (id > (this.#proposed?.id ?? -1)) this.#proposed = { ...proposal, id, key: randomUUID() };
    return { kind: "preview", preview: proposal.preview };
  }

  async #confirm(preview: number): Promise<Answer> {
    if (this.#proposed?.id !== preview)
      throw new OrchError(fault("conflict", "This preview is out of date", "Begin again."));
    const { route, input, key, ifVersion } = this.#proposed;
    const { client, stamp } = this.#shared;
    await client.write(route, input, { key, ifVersion, ...(stamp && { stamp }) });
    return { kind: "done" };
  }

  #sendStatus(): void {
    const { client, watcher, isReadOnly, denied = [] } = this.#shared;
    const { link } = watcher.link.kind === "live" ? this.#basis : watcher;
    const { confirmedMs } = this.#basis;
    const ageMs = confirmedMs === null ? null : Math.abs(Date.now() - confirmedMs);
    const problems = watcher.snapshot.conditions.filter(isProblem).length;
    const { endpoint, dateMs } = client;
    this.#send({
      kind: "status",
      status: { link, ageMs, host: endpoint.host, dateMs, isReadOnly, problems, denied },
    });
  }

  #send(message: PageMessage): boolean {
    if (this.#socket.bufferedAmount > MAX_UNREAD_BYTES) return false;
    this.#socket.send(JSON.stringify(message));
    return true;
  }
}
