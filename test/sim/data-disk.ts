import { present } from "../../lib/assert.ts";
import { fault } from "../../lib/errors.ts";
import { breakFault, breakOf, type Expectation, type Sights } from "../../state/data/lineage.ts";
import {
  type DataOrder,
  type DataResult,
  type OrderOf,
  type Part,
} from "../../state/data/records.ts";
import { type Content, type Contents, type Place, placeOf } from "./data-content.ts";
import type { DataDisks } from "./data-disks.ts";
import { SimWatcher } from "./data-watcher.ts";
import type { SimHost } from "./host.ts";

interface Capture {
  readonly generation: string;
  readonly content: Content;
}

const FAILED: DataResult = {
  failure: fault("data-unwritable", "The disk is full", "Free some space."),
};

const MISSING: DataResult = { failure: fault("not-found", "The data is missing", "") };

const NO_ROOM: DataResult = {
  failure: fault("too-large", "The disk has no room", "Free some space.", { lackingBytes: 1 }),
};

/** The data of one machine. It carries out orders as told, so that a wrong order does harm. */
export class DataDisk {
  readonly host: SimHost;
  readonly live: Map<string, Place> = new Map();
  /** By the generation and the id of the part. */
  readonly generations: Map<string, Content> = new Map();
  readonly incoming: Map<string, Content> = new Map();
  /** By the place. */
  readonly marks: Map<string, number> = new Map();
  readonly watcher: SimWatcher = new SimWatcher(this);
  /** A cramped disk has no room for an automatic snapshot, and a full one for no capture. */
  room: "enough" | "cramped" | "full" = "enough";
  /** The orders of snapshots that take longer than anybody waits. */
  slowAt: OrderOf<"capture">["snapshot"];
  /** By the id of the part. */
  readonly #captures: Map<string, Capture> = new Map();
  readonly #spares: Map<string, Capture> = new Map();
  readonly #done: Map<string, DataResult> = new Map();
  #orders: { readonly life: number; readonly all: readonly DataOrder[] } = { life: 0, all: [] };
  #reported = "";
  readonly #around: DataDisks;

  constructor(host: SimHost, around: DataDisks) {
    this.host = host;
    this.#around = around;
  }

  get #present(): readonly DataOrder[] {
    return this.#orders.life === this.host.life ? this.#orders.all : [];
  }

  /** Tells the node about new and removed volumes, a little late, as a real engine does. */
  reportVolumes(): void {
    const volumes = [...this.live.keys()].filter((name) => !name.includes(" ")).toSorted();
    const report = `${this.host.life} ${volumes.join()}`;
    if (report === this.#reported || this.#around.prng.chance(800)) return;
    this.#reported = report;
    this.host.deliver({ kind: "new-facts", facts: { volumes } });
  }

  take(orders: readonly DataOrder[]): void {
    const known = this.#present;
    const all = orders.map((order) => known.find(({ id }) => id === order.id) ?? order);
    this.#orders = { life: this.host.life, all };
    for (const order of all)
      if (!known.includes(order) && order.kind !== "serve" && order.kind !== "watch")
        this.#tryLater(order, 0);
    this.watcher.take(all);
  }

  report(order: string, result: DataResult): void {
    this.host.deliver({ kind: "data-report", report: { order, result } });
  }

  sightsOf(parts: readonly Part[]): Sights {
    const sights = parts.flatMap((part) => {
      const [place, mark] = [this.live.get(placeOf(part)), this.marks.get(placeOf(part))];
      if (place === undefined) return [];
      const { folder, content, isUnmounted } = place;
      const isEmpty = content.before === null && !content.isTorn;
      const sight = { folder, mount: isUnmounted ? "/" : "/data", isEmpty };
      return [[part.id, { ...sight, ...(mark !== undefined && { mark }) }] as const];
    });
    return Object.fromEntries(sights);
  }

  #tryLater(order: DataOrder, tries: number): void {
    const { world, prng } = this.#around;
    world.queue.after(prng.between(1, prng.chance(100) ? 3_000 : 300), () => {
      if (!this.#present.includes(order)) return;
      if (order.kind === "capture" && order.snapshot && order.snapshot === this.slowAt)
        return this.#tryLater(order, tries);
      this.#around.write();
      const isEndless = order.kind === "install" || order.kind === "drop";
      const fails = prng.chance(this.#around.failsPerMille) || (tries > 30 && !isEndless);
      const result = this.#done.get(order.id) ?? (fails ? FAILED : this.#carryOut(order));
      if (result === null || (isEndless && result.failure)) return this.#tryLater(order, tries + 1);
      if (isEndless) this.#done.set(order.id, result);
      world.say(`${this.host.id} ends ${order.id}${result.failure ? " with a failure" : ""}`);
      if (result.failure?.details["break"] !== undefined) this.watcher.lookAgain();
      this.report(order.id, result);
    });
  }

  /** Returns null if the order has to wait. */
  #carryOut(order: DataOrder): DataResult | null {
    switch (order.kind) {
      case "capture":
        return this.#refusal(order.parts, order.expected) ?? this.#capture(order);
      case "compare":
        return this.#compare(order);
      case "fetch":
        return this.#fetch(order);
      case "stage":
        return this.#receive(order, (part) =>
          order.generation === null
            ? this.live.get(placeOf(part))?.content
            : this.generations.get(`${order.generation} ${part.id}`),
        );
      case "download":
        return this.#receive(order, ({ id }) => this.#around.download(order.snapshot)?.get(id));
      case "upload": {
        const contents = read(order, ({ id }) => this.#captures.get(id)?.content);
        return this.#around.upload(order, present(contents, "an upload has a capture"));
      }
      case "install":
        return this.#around.hasStray(this.host) ? null : this.#install(order);
      case "drop":
        return order.what === "left" && this.#around.hasStray(this.host) ? null : this.#drop(order);
      case "remove":
        this.live.delete(order.name);
        this.marks.delete(order.name);
        return {};
      case "serve":
      case "watch":
      case "mirror":
        return null;
      case "flush":
      case "compose":
        return {};
    }
  }

  /** Returns a failure unless the live data descends from what the cluster has seen. */
  #refusal(parts: readonly Part[], expected: Expectation | undefined): DataResult | null {
    for (const part of parts) {
      const found = expected && breakOf(expected, this.sightsOf([part]));
      if (found) return { failure: breakFault(part.id, found) };
    }
    return null;
  }

  #capture(order: OrderOf<"capture">): DataResult {
    const { parts, operation, snapshot, expected } = order;
    const captures = order.isSpare ? this.#spares : this.#captures;
    const contents = read(order, (part) => this.live.get(placeOf(part))?.content);
    if (contents === null) return FAILED;
    const earlier = captures.get(parts[0]?.id ?? "")?.generation;
    const isSame = [...contents].every(
      ([id, content]) =>
        captures.get(id)?.generation === earlier && captures.get(id)?.content === content,
    );
    const isDone = snapshot
      ? parts.some(({ id }) => this.generations.has(`${operation} ${id}`))
      : isSame || earlier === operation;
    if (!isDone) {
      for (const { id } of parts) for (const each of [captures, this.#spares]) each.delete(id);
      if (this.room === "full" || (this.room === "cramped" && order.isModest)) return NO_ROOM;
      if (snapshot === "prepare") return {};
      for (const [id, content] of contents)
        if (snapshot) this.generations.set(`${operation} ${id}`, content);
        else captures.set(id, { generation: operation, content });
      for (const part of expected ? parts : []) {
        const marks = [this.marks.get(placeOf(part)) ?? 0, expected?.parts[part.id]?.mark ?? 0];
        this.marks.set(placeOf(part), Math.max(...marks) + 1);
      }
      this.#around.carriedOut(this, order, [...contents.values()]);
    }
    const sights = this.sightsOf(parts);
    const folders = Object.entries(sights).map(([id, { folder = "" }]) => [id, folder]);
    return {
      generation: isDone && !snapshot ? earlier : operation,
      pauseMs: 0,
      bytes: sizes(contents.keys()),
      folders: Object.fromEntries(folders),
      ...(expected && { sights }),
    };
  }

  #compare({ parts, operation }: OrderOf<"compare">): DataResult {
    for (const part of parts) {
      const saved = this.generations.get(`${operation} ${part.id}`);
      const live = this.live.get(placeOf(part))?.content;
      if (saved === undefined || live === undefined) return MISSING;
      if (live.release !== saved.release) return { rewritten: "tables" };
    }
    return {};
  }

  #fetch(order: OrderOf<"fetch">): DataResult | null {
    const source = present(this.#around.disks.get(order.source), "a source is a machine");
    const served = source.#present.find(({ id }) => id === order.id);
    if (served?.kind !== "serve" || source.host.isPaused) return null;
    if (this.#around.world.network.isCut(order.source, this.host.id)) return null;
    if (order.from === "stopped" && this.#around.hasStray(source.host)) return null;
    const refusal = order.from === "capture" ? null : source.#refusal(order.parts, served.expected);
    if (refusal !== null) return refusal;
    if (order.from === "live") return this.#receive(order, () => ({ before: null, isTorn: true }));
    if (order.from === "stopped")
      return this.#receive(order, (part) => source.live.get(placeOf(part))?.content);
    const contents = read(order, ({ id }) => {
      const capture = (served.isSpare ? source.#spares : source.#captures).get(id);
      return capture?.generation === order.generation ? capture.content : undefined;
    });
    if (contents === null) return FAILED;
    if (this.room === "full") return NO_ROOM;
    for (const [id, content] of contents)
      this.generations.set(`${order.generation} ${id}`, content);
    return {};
  }

  #receive(order: DataOrder, find: (part: Part) => Content | undefined): DataResult {
    const contents = read(order, find);
    if (contents === null) return MISSING;
    if (this.room === "full") return NO_ROOM;
    for (const [id, content] of contents) this.incoming.set(id, content);
    this.#around.carriedOut(this, order, [...contents.values()]);
    return {};
  }

  #install(order: OrderOf<"install">): DataResult {
    const contents = read(order, ({ id }) => this.incoming.get(id));
    if (contents === null) return FAILED;
    this.#around.carriedOut(this, order, [...contents.values()]);
    const displaced = [...order.parts, ...order.cleared].filter((part) => {
      const [old, content] = [this.live.get(placeOf(part)), contents.get(part.id)];
      if (old !== undefined) this.generations.set(`${order.aside} ${part.id}`, old.content);
      if (content === undefined) this.live.delete(placeOf(part));
      else this.live.set(placeOf(part), this.#around.newPlace(content, order.operation));
      for (const each of [this.incoming, this.#captures, this.#spares]) each.delete(part.id);
      return old !== undefined;
    });
    return {
      bytes: sizes(displaced.map(({ id }) => id)),
      sights: this.sightsOf(order.parts),
    };
  }

  #drop(order: OrderOf<"drop">): DataResult {
    for (const part of order.parts) {
      const key = `${order.generation} ${part.id}`;
      const content =
        order.what === "left" ? this.live.get(placeOf(part))?.content : this.generations.get(key);
      if (order.what === "left")
        for (const each of [this.live, this.marks]) each.delete(placeOf(part));
      if (order.what === "work")
        for (const each of [this.incoming, this.#captures, this.#spares]) each.delete(part.id);
      this.generations.delete(key);
      if (content !== undefined) this.#around.carriedOut(this, order, [content]);
    }
    return {};
  }
}

function read({ parts }: DataOrder, find: (part: Part) => Content | undefined): Contents | null {
  const found = parts.flatMap((part) =>
    [find(part) ?? []].flat().map((content) => [part.id, content] as const),
  );
  return found.length < parts.length ? null : new Map(found);
}

function sizes(ids: Iterable<string>): Record<string, number> {
  return Object.fromEntries(Array.from(ids, (id) => [id, 1]));
}
