import { pause } from "../../../io/waits.ts";
import { backoffMs } from "../../../lib/backoff.ts";
import {
  codeOf,
  type Fault,
  fault,
  faultOf,
  messageOf,
  OrchError,
  orNull,
} from "../../../lib/errors.ts";
import { isDeeperThan } from "../../../lib/json.ts";
import { plain } from "../../../lib/plain.ts";
import type { Work } from "../../../runtime/data/work.ts";
import type {
  DataOrder,
  DataReport,
  DataResult,
  OrderOf,
  Part,
} from "../../../state/data/records.ts";
import type { DoneOrders } from "./done-orders.ts";

const RETRY_FIRST_MS = 250;
const RETRY_LONGEST_MS = 30_000;
/** A failure goes into the log of the cluster. */
const TEXT_CHARACTERS = 600;
const DETAIL_LEVELS = 8;
const NO_BYTES = { doneBytes: 0, totalBytes: null, leftMs: null } as const;

export interface RunnerParts {
  /** When the signal aborts, it ends its programs before it settles. */
  readonly perform: (order: DataOrder, work: Work) => Promise<DataResult>;
  readonly done: DoneOrders;
  readonly report: (report: DataReport) => void;
  readonly nodeName: () => string;
  readonly log: (line: string) => void;
}

/** Performs the effect `data-orders`. */
export class OrderRunner {
  readonly #parts: RunnerParts;
  readonly #wanted = new Map<string, AbortController>();
  /** An order that was withdrawn stays here until its work has ended. */
  readonly #unfinished = new Map<Promise<void>, DataOrder>();
  /** The work of `between`, with the ids of its parts. */
  readonly #edits = new Map<Promise<unknown>, readonly string[]>();

  constructor(parts: RunnerParts) {
    this.#parts = parts;
  }

  update(orders: readonly DataOrder[]): void {
    const ids = new Set(orders.map(({ id }) => id));
    for (const [id, withdrawal] of this.#wanted) {
      if (ids.has(id)) continue;
      this.#wanted.delete(id);
      withdrawal.abort();
    }
    for (const order of orders) if (!this.#wanted.has(order.id)) this.#begin(order);
  }

  /**
   * Runs short work on the live data of these parts, while no order reads or replaces that. It
   * waits for a capture, and throws OrchError `conflict` for the other orders, which may take long.
   */
  readonly between = async <Result>(
    ids: readonly string[],
    work: () => Promise<Result>,
  ): Promise<Result> => {
    const earlier = [...this.#unfinished].filter(([, order]) => usesLive(order, ids));
    if (earlier.some(([, { kind }]) => kind !== "capture")) {
      const message = "The data is being moved, replaced or deleted";
      throw new OrchError(fault("conflict", message, "Repeat the command after that."));
    }
    const edits = [...this.#edits].filter(([, other]) => other.some((id) => ids.includes(id)));
    const run = Promise.all([...earlier, ...edits].map(([ended]) => ended)).then(work);
    const ended: Promise<unknown> = Promise.allSettled([run]).then(() => this.#edits.delete(ended));
    this.#edits.set(ended, ids);
    return run;
  };

  #begin(order: DataOrder): void {
    const withdrawal = new AbortController();
    this.#wanted.set(order.id, withdrawal);
    const earlier = [...this.#unfinished].filter(([, other]) => mustTakeTurns(order, other));
    const edits = [...this.#edits].filter(([, ids]) => usesLive(order, ids));
    const run: Promise<void> = Promise.all([...earlier, ...edits].map(([ended]) => ended))
      .then(() => this.#run(order, withdrawal.signal))
      .finally(() => this.#unfinished.delete(run));
    this.#unfinished.set(run, order);
  }

  async #run(order: DataOrder, signal: AbortSignal): Promise<void> {
    const report = (news: Omit<DataReport, "order">): void => {
      if (!signal.aborted && order.kind !== "serve")
        this.#parts.report({ order: order.id, ...news });
    };
    const work: Work = { signal, progress: (progress) => report({ progress }) };
    for (let tries = 0; !signal.aborted; tries++) {
      try {
        return report({ result: await this.#attempt(order, work) });
      } catch (error) {
        if (signal.aborted) return;
        const failure = failureOf(error, this.#parts.nodeName());
        if (tries === 0) this.#parts.log(`Order ${order.id} has failed. ${failure.message}`);
        if (order.kind === "remove" || order.kind === "compose")
          await this.#remember(order, { failure });
        if (order.kind !== "install" && order.kind !== "drop")
          return report({ result: { failure } });
        work.progress({ ...NO_BYTES, trouble: failure });
        await pause(backoffMs(RETRY_FIRST_MS, tries, RETRY_LONGEST_MS), signal);
      }
    }
  }

  async #attempt(order: DataOrder, work: Work): Promise<DataResult> {
    const { perform, done } = this.#parts;
    if (!["install", "drop", "remove", "compose"].includes(order.kind)) return perform(order, work);
    const result = done.resultOf(order.id) ?? (await perform(order, work));
    await this.#remember(order, result);
    return result;
  }

  async #remember({ id, kind }: DataOrder, result: DataResult): Promise<void> {
    try {
      await this.#parts.done.add(id, result);
    } catch (error) {
      // A full disk must not hold up the deletions that would free it.
      if (kind === "install") throw error;
      this.#parts.log(`Cannot note that order ${id} is done: ${messageOf(error)}`);
    }
  }
}

function mustTakeTurns(one: DataOrder, other: DataOrder): boolean {
  if (one.id === other.id) return true;
  if (mayPass(one, other) || mayPass(other, one)) return false;
  return partsOf(one).some(({ id }) => partsOf(other).some((part) => part.id === id));
}

/** These orders read no generation, and a service may be down while they run. */
function mayPass(order: DataOrder, slow: DataOrder): boolean {
  // A node reads from itself when data moves into a mirror set, or out of it.
  if (order.kind === "fetch" && slow.kind === "serve") return order.operation === slow.operation;
  if (slow.kind === "upload") return sparesUpload(order, slow);
  if (slow.kind !== "drop" || slow.what !== "generation") return false;
  if (order.kind === "fetch") return order.from === "stopped";
  return order.kind === "serve" || order.kind === "install";
}

/** An upload may take hours, and reads only its own capture or generation. */
function sparesUpload(order: DataOrder, upload: OrderOf<"upload">): boolean {
  if (order.kind === "capture" || order.kind === "serve") return order.isSpare === true;
  if (order.kind === "compare") return true;
  if (order.kind === "fetch") return order.from === "capture";
  return (
    order.kind === "drop" && order.what === "generation" && order.generation !== upload.generation
  );
}

function usesLive(order: DataOrder, ids: readonly string[]): boolean {
  if (!partsOf(order).some(({ id }) => ids.includes(id))) return false;
  if (order.kind === "serve") return order.from !== "capture";
  if (order.kind === "drop") return order.what === "left";
  return order.kind === "capture" || order.kind === "install" || order.kind === "remove";
}

function partsOf(order: DataOrder): readonly Part[] {
  return order.kind === "install" ? [...order.parts, ...order.cleared] : order.parts;
}

/** A short fault that names the node, unless it comes from another node and names that one. */
export function failureOf(error: unknown, nodeName: string): Fault {
  const { code, message, hint, details } = /^E[A-Z]+$/.test(codeOf(error) ?? "")
    ? fault("data-unwritable", messageOf(error), "Check the disk of that node.")
    : faultOf(error);
  // The error may come from a hostile source.
  const failedOn =
    typeof details["failedOn"] === "string" ? shortened(details["failedOn"]) : nodeName;
  const text = "failedOn" in details ? message : `On node ${nodeName}: ${message}`;
  const json = orNull(() => JSON.stringify(details));
  const kept =
    json === null || json.length > TEXT_CHARACTERS || isDeeperThan(json, DETAIL_LEVELS)
      ? {}
      : details;
  return fault(code, shortened(text), shortened(hint), { ...kept, failedOn });
}

function shortened(text: string): string {
  return plain(text.length > TEXT_CHARACTERS ? `${text.slice(0, TEXT_CHARACTERS)}…` : text);
}
