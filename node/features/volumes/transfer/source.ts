import { once } from "node:events";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { pause, pollUntil, within } from "../../../../io/waits.ts";
import { fault, OrchError } from "../../../../lib/errors.ts";
import { forgetMarks, marksFolder } from "../../../../runtime/data/changes.ts";
import { type Asked, type Place, placeOf } from "../../../../runtime/data/places.ts";
import { confined } from "../../../../runtime/data/rsync.ts";
import { requireUnused } from "../../../../runtime/data/users.ts";
import type { DataHost, Work } from "../../../../runtime/data/work.ts";
import type { DataResult, OrderOf } from "../../../../state/data/records.ts";
import type { Call } from "../../../network/peers/request.ts";
import { failureOf } from "../runner.ts";
import { tagged } from "./answers.ts";
import { makePlan, type Offer, offeredData } from "./plan.ts";
import type { Bytes, DataCall, Step } from "./request.ts";
import { startRsync } from "./rsync-process.ts";
import { senderCommand } from "./rsync-words.ts";
import { requireDescendants } from "../../../../runtime/data/sights.ts";

/** The reader may get its order before the source does. */
const ORDER_WAIT_MS = 30_000;
const ORDER_LOOK_MS = 10;
const WORKING_MS = 1_000;
/** A limited sender makes up for timers that are this late. */
const CATCH_UP_MS = 50;
/** A plan that takes longer counts as a stall. */
const PLAN_MS = 1_800_000;

interface Pace {
  dueMs: number;
}

interface Served {
  readonly order: OrderOf<"serve">;
  readonly signal: AbortSignal;
  readonly places: Map<string, Place>;
  readonly engine: Asked;
  /** For each reader, when its limit allows more bytes. All its parts share that. */
  readonly paces: Map<string, Pace>;
  /** The order ends only after the programs that it has started. */
  readonly programs: Promise<unknown>[];
}

/** Lets the nodes of this node's `serve` orders read their parts. */
export class DataSource {
  readonly #host: DataHost;
  readonly #nodeName: () => string;
  readonly #ensureRsync: (signal: AbortSignal) => Promise<void>;
  readonly #served = new Map<string, Served>();

  constructor(
    host: DataHost,
    nodeName: () => string,
    ensureRsync: (signal: AbortSignal) => Promise<void>,
  ) {
    this.#host = host;
    this.#nodeName = nodeName;
    this.#ensureRsync = ensureRsync;
  }

  /** Lasts until the order is withdrawn. Its errors go to the readers. */
  async serve(order: OrderOf<"serve">, { signal }: Work): Promise<DataResult> {
    const served: Served = {
      order,
      signal,
      places: new Map(),
      engine: {},
      paces: new Map(),
      programs: [],
    };
    this.#served.set(order.id, served);
    if (!signal.aborted) await once(signal, "abort");
    this.#served.delete(order.id);
    await Promise.allSettled(served.programs);
    if (order.from !== "live") for (const place of served.places.values()) await forgetMarks(place);
    return {};
  }

  /** Answers a channel with the messages of answers.ts. */
  async *answer(asked: DataCall, input: Bytes, call: Call): Bytes {
    try {
      const isOver = (): boolean => this.#served.has(asked.order) || call.signal.aborted;
      await pollUntil(isOver, ORDER_WAIT_MS, ORDER_LOOK_MS);
      const served = this.#served.get(asked.order);
      const part = served?.order.parts.find(({ id }) => id === asked.part);
      if (served === undefined || part === undefined || !served.order.to.includes(call.from))
        throw notServed();
      const { isSpare } = served.order;
      const place = served.places.get(part.id) ?? {
        ...(await placeOf(this.#host, part, served.engine)),
        isSpare,
      };
      served.places.set(part.id, place);
      const lists = join(marksFolder(place), `for-${served.order.to.indexOf(call.from)}`);
      const offer = { from: served.order.from, place, lists };
      const use = { ...served, signal: AbortSignal.any([served.signal, call.signal]) };
      const { step } = asked;
      const answer = yield* step.kind === "read"
        ? send(offer, step, input, use, served.paces.getOrInsert(call.from, { dueMs: 0 }))
        : this.#examine(offer, step, use);
      yield tagged("answer", Buffer.from(JSON.stringify(answer)));
    } catch (error) {
      const cause = this.#served.has(asked.order) ? error : notServed();
      throw new OrchError(failureOf(cause, this.#nodeName()), error);
    }
  }

  #examine(
    offer: Offer,
    step: Step,
    { order, signal, programs }: Served,
  ): AsyncGenerator<Uint8Array, object> {
    const examine = async (): Promise<object> => {
      if (offer.from === "stopped") await requireUnused(this.#host, [offer.place], "write");
      if (offer.from !== "capture") await requireDescendants([offer.place], order.expected);
      if (step.kind !== "plan") return {};
      await this.#ensureRsync(signal);
      // An earlier move may have failed, and left its marks.
      if (offer.from === "live" && step.since === null) await forgetMarks(offer.place);
      return makePlan(offer, step.since, signal);
    };
    const [answer, endMs] = [examine(), performance.now() + PLAN_MS];
    programs.push(answer);
    return showingWork(answer, () => performance.now() < endMs);
  }
}

async function* send(
  offer: Offer,
  { pass, abilities, bytesPerSecond }: Extract<Step, { kind: "read" }>,
  input: Bytes,
  { signal, programs }: Served,
  pace: Pace,
): AsyncGenerator<Uint8Array, object> {
  const reading = { ...(await offeredData(offer)), pass };
  const command = senderCommand(reading, join(offer.lists, pass), abilities);
  const rsync = await startRsync(
    offer.from === "capture" ? command : await confined(offer.place, command),
    signal,
  );
  programs.push(rsync.ended);
  try {
    pipeline(input, rsync.child.stdin).catch(() => undefined);
    const chunks = paced(rsync.child.stdout, bytesPerSecond, pace, signal);
    for (;;) {
      const { done, value } = yield* showingWork(chunks.next(), rsync.hasWorked);
      if (done === true) return await rsync.ended;
      yield tagged("rsync", value);
    }
  } finally {
    await rsync.kill();
  }
}

/** Waits for `work`, and tells the reader meanwhile that the transfer has not stalled. */
async function* showingWork<Result extends object>(
  work: Promise<Result>,
  isWorking: () => boolean,
): AsyncGenerator<Uint8Array, Result> {
  for (;;) {
    const result = await within(work, WORKING_MS);
    if (result !== null) return result;
    if (isWorking()) yield tagged("working");
  }
}

/** The source keeps the limit, because the network's buffers would hide a slow reader for long. */
async function* paced(
  chunks: Bytes,
  bytesPerSecond: number | null,
  pace: Pace,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  if (bytesPerSecond === null) return yield* chunks;
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length; at += bytesPerSecond) {
      const [piece, nowMs] = [chunk.subarray(at, at + bytesPerSecond), performance.now()];
      pace.dueMs =
        Math.max(pace.dueMs, nowMs - CATCH_UP_MS) + (1000 * piece.length) / bytesPerSecond;
      if (pace.dueMs > nowMs) await pause(pace.dueMs - nowMs, signal);
      yield piece;
    }
  }
}

function notServed(): OrchError {
  const message = "The node has no order to send this data to the node that asks";
  return new OrchError(
    fault("forbidden", message, "Check the node with `orch node ls`, and try again."),
  );
}
