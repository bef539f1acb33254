import { Duplex } from "node:stream";
import { assert } from "../../../../lib/assert.ts";
import { fault, OrchError } from "../../../../lib/errors.ts";
import { parseJson } from "../../../../lib/json.ts";
import type { Command } from "../../../../runtime/daemon/launch.ts";
import type { Place } from "../../../../runtime/data/places.ts";
import {
  confined,
  confinedToStore,
  LIVE_EXITS,
  PARTIAL_EXIT,
} from "../../../../runtime/data/rsync.ts";
import { RSYNC_IGNORES_LABELS } from "../../../../runtime/data/selinux.ts";
import { statOrNull } from "../../../../runtime/data/tools.ts";
import type { OrderOf } from "../../../../state/data/records.ts";
import type { OpenPeerChannel } from "../../../network/peers/request.ts";
import { type Exit, exitSchema, type Plan, planSchema, TAGS } from "./answers.ts";
import type { Meter } from "./meter.ts";
import type { Abilities, Bytes, DataCall, Step } from "./request.ts";
import { startRsync } from "./rsync-process.ts";
import { readerCommand, type Reading } from "./rsync-words.ts";

const STALL_LOOKS = 10;

export interface ReaderParts {
  readonly order: OrderOf<"fetch">;
  readonly open: OpenPeerChannel<DataCall>;
  readonly meter: Meter;
  readonly abilities: Abilities;
  /** A transfer fails if neither end does anything for this long. */
  readonly stallMs: number;
  readonly signal: AbortSignal;
  /** Aborts `signal`, so that the other parts do not go on after one has failed. */
  readonly stop: AbortController;
}

/** This node's end of a channel. */
interface End {
  readonly input: Bytes;
  readonly take?: (bytes: Uint8Array) => Promise<unknown>;
  readonly hasWorked?: () => boolean;
}

/** Reads one part from the source of a `fetch` order. */
export class Reader {
  readonly place: Place;
  readonly signal: AbortSignal;
  readonly #parts: ReaderParts;
  #shared: Abilities = { negotiates: false, hasZstd: false };
  #filters: readonly string[] = [];

  constructor(parts: ReaderParts, place: Place) {
    this.#parts = parts;
    this.place = place;
    this.signal = parts.signal;
  }

  async plan(since: string | null): Promise<Plan> {
    const plan = planSchema.parse(await this.#call({ kind: "plan", since }));
    const [own, theirs] = [this.#parts.abilities, plan.abilities];
    this.#shared = {
      negotiates: own.negotiates && theirs.negotiates,
      hasZstd: own.hasZstd && theirs.hasZstd,
    };
    this.#filters = plan.hasSelinux ? [] : RSYNC_IGNORES_LABELS;
    return plan;
  }

  async confirm(): Promise<void> {
    await this.#call({ kind: "confirm" });
  }

  /**
   * Runs a pass, which counts as `bytes` of the progress. Returns false if it may have left out a
   * live file. For other data, that is an error.
   */
  async read(reading: Reading, flags: readonly string[], bytes: number): Promise<boolean> {
    const { order, meter, signal } = this.#parts;
    const goodExits = order.from === "live" ? LIVE_EXITS : [0];
    const check = (exit: Exit, end: string): Exit => {
      if (goodExits.includes(exit.code ?? -1) && !isFull(exit)) return exit;
      throw rsyncError(this.place, end, exit);
    };
    const stop = new AbortController();
    const rsync = await startRsync(
      await this.#command(reading, [...this.#filters, ...flags]),
      AbortSignal.any([signal, stop.signal]),
    );
    const [socket, count] = [rsync.child.stdio[4], meter.pass(bytes)];
    assert(socket instanceof Duplex, "a tied program has a socket");
    rsync.child.stdout.setEncoding("latin1").on("data", (text: string) => {
      for (const [, done] of text.matchAll(/\r *(\d+) +\d+%/gu)) count(Number(done));
    });
    // The sender may wait forever for a reader that has failed.
    const own = rsync.ended.then((exit) => check(exit, "receive"));
    own.catch((error: unknown) => stop.abort(error));
    const end: End = {
      input: untilBroken(socket),
      take: (chunk) => new Promise((resolve) => socket.write(chunk, resolve)),
      hasWorked: rsync.hasWorked,
    };
    try {
      const step = {
        kind: "read",
        pass: reading.pass,
        abilities: this.#shared,
        bytesPerSecond: order.bytesPerSecond || null,
      } as const;
      const theirs = exitSchema.parse(await this.#call(step, end, stop));
      socket.end();
      // The sender's errors usually reach the reader's rsync, which then knows more.
      if (theirs.complaint !== "" || theirs.code === null) check(theirs, "send");
      const exits = [await own, check(theirs, "send")];
      count(bytes);
      return exits.every(({ code }) => code !== PARTIAL_EXIT);
    } finally {
      await rsync.kill();
    }
  }

  /** The source may be a hostile worker, and rsync would follow the links that it has sent. */
  async #command(reading: Reading, flags: readonly string[]): Promise<Command> {
    const { place } = this;
    // Old kernels cannot confine rsync.
    if ((await statOrNull(reading.path))?.isSymbolicLink() === true)
      throw rsyncError(place, "receive", { code: null, complaint: "the source has sent a link" });
    const command = await confinedToStore(place, readerCommand(reading, flags, this.#shared));
    return flags.includes(`--copy-dest=${place.live}`) ? confined(place, command) : command;
  }

  async #call(
    step: Step,
    end: End = { input: untilBroken([]) },
    stop = new AbortController(),
  ): Promise<unknown> {
    const { order, open, stallMs } = this.#parts;
    const { part, name } = this.place;
    const signal = AbortSignal.any([this.signal, stop.signal]);
    const asked = {
      kind: "data",
      node: order.source,
      order: order.id,
      part: part.id,
      step,
    } as const;
    let silentLooks = 0;
    const looks = setInterval(() => {
      silentLooks = end.hasWorked?.() === true ? 0 : silentLooks + 1;
      if (silentLooks >= STALL_LOOKS)
        stop.abort(brokenOff(name, `nothing has happened for ${stallMs / 1000} s`));
    }, stallMs / STALL_LOOKS);
    try {
      for await (const message of open(asked, `The data of ${name}`, end.input, signal)) {
        silentLooks = 0;
        const content = message.subarray(1);
        if (message[0] === TAGS.answer) return parseJson(Buffer.from(content).toString());
        if (message[0] === TAGS.rsync) await end.take?.(content);
      }
      throw brokenOff(name, "the source gave no answer");
    } catch (error) {
      throw signal.aborted ? signal.reason : error;
    } finally {
      clearInterval(looks);
    }
  }
}

async function* untilBroken(chunks: Bytes | readonly Uint8Array[]): Bytes {
  try {
    yield* chunks;
  } catch {
    // rsync's exit says why. An error here would look like one of the network.
  }
}

function isFull({ complaint }: Exit): boolean {
  return /: (?:No space left on device|Disk quota exceeded) \(\d+\)$/mu.test(complaint);
}

function rsyncError({ name }: Place, verb: string, exit: Exit): OrchError {
  const reason =
    exit.complaint.trim().replaceAll("\n", "; ") || `it ended with ${exit.code ?? "a signal"}`;
  const message = `rsync could not ${verb} ${name}: ${reason}`;
  return new OrchError(
    isFull(exit)
      ? fault("too-large", message, "Free some space on that node.")
      : fault(
          "data-unwritable",
          message,
          "Check the disks of both nodes, and that they have rsync 3.1.3 or newer.",
        ),
  );
}

function brokenOff(name: string, reason: string): OrchError {
  const message = `The transfer of ${name} was given up, because ${reason}`;
  return new OrchError(
    fault("unreachable", message, "Check the disks of both nodes and the network, and try again."),
  );
}
