import { fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import type { NodeId } from "../../state/ids.ts";
import type { ForwardOutcome, NodeMessage } from "./message.ts";
import type { Request, Response } from "./request.ts";
import { FORWARD_RETRY_MS, REQUESTS_MAX, TICK_MS } from "./timing.ts";

interface Waiting {
  readonly id: number;
  readonly request: Request;
  readonly deadlineMs: Millis;
  /**
   * The log index that this node knew when it first sent the request. The command can only be in a
   * later entry.
   */
  since: number | null;
  /** All nodes that the request was sent to. */
  readonly asked: Set<NodeId>;
  sentTo: NodeId | null;
  /** When to send the request again. */
  retryAtMs: Millis;
  /** Whether an earlier attempt may have done the write. */
  mayHaveApplied: boolean;
  /** Whether the last attempt is still unanswered. If so, it too may have applied the write. */
  isUnanswered: boolean;
}

export interface RequestsContext {
  readonly send: (to: NodeId, message: NodeMessage) => void;
  readonly reply: (id: number, response: Response) => void;
  /** The highest log index that any node has applied, as far as this node knows. */
  readonly knownIndex: () => number;
}

/**
 * Forwards the requests of this node's users to the manager, and again to each new manager. A write
 * that is sent twice has the same idempotency key, so it is done once. A request without an answer
 * fails at its deadline, and the user learns whether the write may have been done.
 */
export class Requests {
  readonly #context: RequestsContext;
  readonly #waiting: Map<number, Waiting> = new Map();
  /**
   * The requests to send at the next `flush`. With this list, `flush` does not have to search all
   * waiting requests, of which there may be thousands.
   */
  #due: Waiting[] = [];
  /** The manager at the last `flush`. */
  #manager: NodeId | null = null;

  constructor(context: RequestsContext) {
    this.#context = context;
  }

  submit(id: number, request: Request, timeoutMs: number, now: Millis): void {
    if (this.#waiting.size >= REQUESTS_MAX) {
      const refusal = fault(
        "overloaded",
        "Too many requests are waiting at this node",
        "Try again in a moment.",
      );
      this.#context.reply(id, { kind: "refused", fault: refusal });
      return;
    }
    const deadlineMs = now + timeoutMs;
    const waiting: Waiting = {
      id,
      request,
      deadlineMs,
      since: null,
      asked: new Set(),
      sentTo: null,
      retryAtMs: now,
      mayHaveApplied: false,
      isUnanswered: false,
    };
    this.#waiting.set(id, waiting);
    this.#due.push(waiting);
  }

  /**
   * Fails requests that are past their deadline, and retries requests whose last attempt timed out.
   */
  tick(now: Millis): void {
    for (const waiting of this.#waiting.values()) {
      if (now >= waiting.deadlineMs) {
        this.#waiting.delete(waiting.id);
        this.#context.reply(waiting.id, { kind: "refused", fault: overdue(waiting) });
      } else if (now >= waiting.retryAtMs) {
        this.#due.push(waiting);
      }
    }
  }

  /**
   * Sends the due requests to the manager, or all waiting requests if the manager is a new one.
   * Call this whenever inputs have been handled.
   */
  flush(manager: NodeId | null, now: Millis): void {
    if (manager === null) {
      // The list is not needed, because the next manager gets all waiting requests.
      this.#due = [];
      this.#manager = null;
      return;
    }
    const isNew = manager !== this.#manager;
    this.#manager = manager;
    const due = isNew ? [...this.#waiting.values()] : this.#due;
    this.#due = [];
    for (const waiting of due) {
      const isOpen = this.#waiting.get(waiting.id) === waiting;
      if (isOpen && (waiting.sentTo !== manager || now >= waiting.retryAtMs)) {
        this.#sendTo(manager, waiting, now);
      }
    }
  }

  #sendTo(manager: NodeId, waiting: Waiting, now: Millis): void {
    if (waiting.request.kind === "transfer" && (waiting.sentTo ?? manager) !== manager) {
      this.#completeTransfer(waiting, manager);
      return;
    }
    waiting.sentTo = manager;
    waiting.asked.add(manager);
    waiting.since ??= this.#context.knownIndex();
    waiting.retryAtMs = now + FORWARD_RETRY_MS;
    // If an earlier attempt had no answer, it may have done the write, even if the next attempt
    // does not.
    waiting.mayHaveApplied ||= waiting.isUnanswered;
    waiting.isUnanswered = true;
    const { id, request, since } = waiting;
    this.#context.send(manager, { kind: "forward", id, request, since });
  }

  /**
   * Tells the user that the transfer of leadership is done, because there is a new manager. The new
   * manager must not get the request, because it would transfer leadership once more.
   */
  #completeTransfer({ id, sentTo }: Waiting, manager: NodeId): void {
    this.#waiting.delete(id);
    const index = this.#context.knownIndex();
    this.#context.reply(id, { kind: "ok", index, manager, body: { from: sentTo } });
  }

  /** Whether the request was sent to that node and still waits for an answer. */
  hasAsked(node: NodeId, id: number): boolean {
    return this.#waiting.get(id)?.asked.has(node) === true;
  }

  /** Handles a node's answer to a forwarded request. */
  forwarded(id: number, outcome: ForwardOutcome, now: Millis): void {
    const waiting = this.#waiting.get(id);
    if (outcome.kind === "try-again") {
      if (waiting !== undefined) {
        waiting.retryAtMs = now + TICK_MS;
        waiting.mayHaveApplied ||= outcome.mayHaveApplied;
        waiting.isUnanswered = false;
      }
      return;
    }
    if (waiting === undefined) return;
    this.#waiting.delete(id);
    const { response } = outcome;
    // An earlier attempt may have done the write, before this node was demoted.
    const isInDoubt =
      waiting.mayHaveApplied && response.kind === "refused" && "isWorker" in response.fault.details;
    const isWrite = waiting.request.kind === "write";
    this.#context.reply(
      id,
      isInDoubt && isWrite ? { ...response, fault: overdue(waiting) } : response,
    );
  }
}

function overdue({ request, mayHaveApplied, isUnanswered }: Waiting): ReturnType<typeof fault> {
  if (request.kind === "write" && (mayHaveApplied || isUnanswered)) {
    return fault(
      "unknown",
      "No manager confirmed the write in time: it may or may not have been done",
      "Repeat the write with the same idempotency key. It is done once, however often it is sent.",
      { key: request.key },
    );
  }
  // A read never changes anything, so the message does not mention changes.
  const outcome = request.kind === "read" ? "" : ": nothing was changed";
  return fault(
    "no-manager",
    `No manager answered in time${outcome}`,
    "Try again. To see what this node knows, run `orch cluster status`, or read with ?consistency=stale.",
  );
}
