import { useLayoutEffect, useState } from "preact/hooks";
import type {
  Action,
  Answer,
  LoginView,
  PageMessage,
  PageRequest,
  PlotChoice,
  Plots,
  Right,
  Status,
  Subject,
  View,
} from "../contract/page.ts";
import { subjectAt } from "./address.ts";
import { type LogBuffer, NO_LOG, withBatch } from "./log-buffer.ts";
import { IS_PUBLISHED, readLogin } from "./login.ts";

/* The page's only connection, and all that has arrived on it. */

const RETRY_MS = 1_000;
const TICK_MS = 1_000;
/** `orch ui` sends a status every second, and reads the cluster at least every few seconds. */
const OLD_MS = 5_000;
const DEAD_MS = 15_000;

interface Live {
  readonly subject: Subject;
  readonly view: View | null;
  readonly log: LogBuffer;
  readonly choice: PlotChoice;
  readonly plots: Plots;
  readonly status: Status | null;
  /** How long `orch ui` has been silent. Null while it speaks. */
  readonly silentMs: number | null;
  /** Null unless the page is published. */
  readonly login: LoginView | null;
  /** Why a published page cannot connect again. */
  readonly refusal: string | null;
  /** The user has pressed "Log out", so the page stays disconnected. */
  readonly isLeaving: boolean;
}

let live: Live = {
  subject: subjectAt(location.hash),
  view: null,
  log: NO_LOG,
  choice: { minutes: 60, route: null },
  plots: {},
  status: null,
  silentMs: null,
  login: null,
  refusal: null,
  isLeaving: false,
};
let socket: WebSocket | null = null;
let heardMs = Date.now();
let openedMs = 0;
let listening = new AbortController();
let lastId = 0;
let shownId = 0;
const listeners = new Set<() => void>();
const waiting = new Map<number, (answer: Answer) => void>();

function change(parts: Partial<Live>): void {
  live = { ...live, ...parts };
  for (const listener of listeners) listener();
}

/** Renders the component again when the picked value changes. */
export function useLive<T>(pick: (now: Live) => T): T {
  const [, setValue] = useState(() => pick(live));
  useLayoutEffect(() => {
    const listener = (): void => setValue(() => pick(live));
    listeners.add(listener);
    return () => void listeners.delete(listener);
  });
  return pick(live);
}

/** Whether a manager has confirmed the data within the last seconds. */
export function isCurrent({ status, silentMs }: Live): boolean {
  return silentMs === null && status?.link.kind === "live" && (status.ageMs ?? OLD_MS) < OLD_MS;
}

/** Whether the token of the login has this right. */
export function useRight(right: Right): boolean {
  return useLive(({ status }) => status?.denied.includes(right) !== true);
}

export function connect(login: LoginView | null): void {
  change({ login, subject: subjectAt(location.hash) });
  heardMs = Date.now();
  addEventListener("hashchange", () => {
    change({ view: null, log: NO_LOG, plots: {} });
    show(subjectAt(location.hash));
  });
  const tick = (): void => {
    const silentMs = Math.abs(Date.now() - heardMs);
    // A connection to a dead machine stays open for minutes, while another node could answer.
    if (IS_PUBLISHED && Date.now() - Math.max(heardMs, openedMs) > DEAD_MS) drop();
    if (silentMs > OLD_MS - 2 * TICK_MS || live.silentMs !== null) change({ silentMs });
  };
  setInterval(tick, TICK_MS);
  // A browser slows the timers of a hidden page.
  document.addEventListener("visibilitychange", tick);
  open();
}

function open(): void {
  const url = new URL("live", location.href);
  url.protocol = IS_PUBLISHED ? "wss:" : "ws:";
  [socket, openedMs, listening] = [new WebSocket(url), Date.now(), new AbortController()];
  const { signal } = listening;
  socket.addEventListener("open", () => show(live.subject), { signal });
  socket.addEventListener("message", ({ data }) => receive(JSON.parse(String(data))), { signal });
  socket.addEventListener("close", drop, { signal });
}

function drop(): void {
  if (listening.signal.aborted) return;
  listening.abort();
  socket?.close();
  change({ silentMs: Math.abs(Date.now() - heardMs) });
  for (const resolve of waiting.values()) resolve(LOST);
  waiting.clear();
  setTimeout(() => void reopen(), RETRY_MS);
}

/** A browser does not tell why a WebSocket was refused, so a published page asks first. */
async function reopen(): Promise<void> {
  if (live.login === null) return open();
  const now = await readLogin();
  if (live.isLeaving) return;
  // An unpublished page looks like an outage, so the data stays only while its login is confirmed.
  change(typeof now === "string" ? { refusal: now, ...withoutData() } : { refusal: null });
  if (typeof now === "string") setTimeout(() => void reopen(), RETRY_MS);
  else if (now.holder?.id === live.login.holder?.id) open();
  else location.reload();
}

function withoutData(): Partial<Live> {
  return { subject: subjectAt(location.hash), view: null, log: NO_LOG, plots: {} };
}

/** Drops all data and the connection, whether or not the logout then reaches the server. */
export function leave(): void {
  change({ isLeaving: true, ...withoutData() });
  drop();
}

function receive(message: PageMessage): void {
  if (message.kind === "status") {
    heardMs = Date.now();
    change({ status: message.status, silentMs: null });
  } else if (message.kind === "answer") {
    waiting.get(message.id)?.(message.answer);
    waiting.delete(message.id);
  } else if (message.kind === "plots") {
    if (message.id === shownId) change({ plots: { ...live.plots, ...message.plots } });
  } else if (message.id === shownId)
    change(
      message.kind === "view" ? { view: message.view } : { log: withBatch(live.log, message) },
    );
}

function send(request: PageRequest): boolean {
  if (socket?.readyState !== WebSocket.OPEN) return false;
  socket.send(JSON.stringify(request));
  return true;
}

export function show(subject: Subject): void {
  shownId = ++lastId;
  change({ subject });
  send({ kind: "show", id: shownId, subject, choice: live.choice });
}

export function choose(parts: Partial<PlotChoice>): void {
  // The plots of another route must not stand under this one's name.
  const { requests: _, ...others } = live.plots;
  change({ choice: { ...live.choice, ...parts }, plots: "route" in parts ? others : live.plots });
  show(live.subject);
}

const LOST: Answer = {
  kind: "refused",
  fault: {
    code: "unknown",
    message: `The connection to ${IS_PUBLISHED ? "the cluster" : "`orch ui`"} has ended`,
    hint: "A change that you have confirmed may have been made.",
    details: {},
  },
};

function ask(request: PageRequest): Promise<Answer> {
  return new Promise((resolve) =>
    send(request) ? waiting.set(request.id, resolve) : resolve(LOST),
  );
}

/** `confirm` does exactly what the answer describes. */
export async function preview(
  action: Action,
): Promise<{ answer: Answer; confirm: () => Promise<Answer> }> {
  const id = ++lastId;
  const answer = await ask({ kind: "preview", id, action });
  return { answer, confirm: () => ask({ kind: "confirm", id: ++lastId, preview: id }) };
}
