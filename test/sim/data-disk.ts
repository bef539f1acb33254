import { present } from "../../lib/assert.ts";
import { fault } from "../../lib/errors.ts";
import type { Prng } from "../../lib/prng.ts";
import type { DataOrder, DataResult, OrderOf, Part } from "../../state/data/records.ts";
import type { NodeId } from "../../state/ids.ts";
import type { SimHost } from "./host.ts";
import type { SimWorld } from "./world.ts";

/** The content of a volume: its last write, and all before it. */
export interface Content {
  readonly before: Content | null;
  /** Set if it was read while a task wrote it. */
  readonly isTorn?: true;
}

/** A volume of an engine. `operation` has installed it, and is empty if a task has created it. */
export interface Place {
  content: Content;
  readonly operation: string;
}

type Contents = ReadonlyMap<string, Content>;

/** What the disks need from the drill, which also judges what they are told to do. */
export interface DiskWorld {
  readonly world: SimWorld;
  readonly prng: Prng;
  readonly disks: ReadonlyMap<NodeId, DataDisk>;
  readonly snapshots: Map<string, Contents>;
  readonly failsPerMille: number;
  /** Lets all running tasks write. */
  write(): void;
  /** Whether a container runs that the manager has given up. A real node waits for its end. */
  hasStray(host: SimHost): boolean;
  carriedOut(disk: DataDisk, order: DataOrder, contents: readonly Content[]): void;
}

const FAILED: DataResult = {
  failure: fault("data-unwritable", "The disk is full", "Free some space."),
};

const MISSING: DataResult = { failure: fault("not-found", "The data is missing", "") };

export function placeOf(part: Part): string {
  return part.kind === "anonymous"
    ? `${part.slot} ${part.sinceMs}`
    : part.kind === "volume"
      ? part.name
      : part.path;
}

/** The data of one machine. It carries out orders as told, so that a wrong order does harm. */
export class DataDisk {
  readonly host: SimHost;
  readonly live: Map<string, Place> = new Map();
  /** By the generation and the id of the part. */
  readonly generations: Map<string, Content> = new Map();
  readonly incoming: Map<string, Content> = new Map();
  #capture: { readonly generation: string; readonly contents: Contents } | null = null;
  readonly #done: Map<string, DataResult> = new Map();
  #orders: { readonly life: number; readonly all: readonly DataOrder[] } = { life: 0, all: [] };
  #reported = "";
  readonly #around: DiskWorld;

  constructor(host: SimHost, around: DiskWorld) {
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
      if (!known.includes(order) && order.kind !== "serve") this.#tryLater(order, 0);
  }

  #tryLater(order: DataOrder, tries: number): void {
    const { world, prng } = this.#around;
    world.queue.after(prng.between(1, prng.chance(100) ? 3_000 : 300), () => {
      if (!this.#present.includes(order)) return;
      this.#around.write();
      const isEndless = order.kind === "install" || order.kind === "drop";
      const fails = prng.chance(this.#around.failsPerMille) || (tries > 30 && !isEndless);
      const result = this.#done.get(order.id) ?? (fails ? FAILED : this.#carryOut(order));
      if (result === null || (isEndless && result.failure)) return this.#tryLater(order, tries + 1);
      if (isEndless) this.#done.set(order.id, result);
      world.say(`${this.host.id} ends ${order.id}${result.failure ? " with a failure" : ""}`);
      this.host.deliver({ kind: "data-report", report: { order: order.id, result } });
    });
  }

  /** Returns null if the order has to wait. */
  #carryOut(order: DataOrder): DataResult | null {
    const { snapshots } = this.#around;
    switch (order.kind) {
      case "capture": {
        const contents = read(order, (part) => this.live.get(placeOf(part))?.content);
        if (contents === null) return FAILED;
        const isSame = [...contents].every(
          ([id, content]) => this.#capture?.contents.get(id) === content,
        );
        if (!isSame || this.#capture === null)
          this.#capture = { generation: order.operation, contents };
        return { generation: this.#capture.generation, pauseMs: 0, bytes: sizes(contents.keys()) };
      }
      case "fetch":
        return this.#fetch(order);
      case "stage":
        return this.#receive(order, (part) =>
          order.generation === null
            ? this.live.get(placeOf(part))?.content
            : this.generations.get(`${order.generation} ${part.id}`),
        );
      case "download":
        return this.#receive(order, ({ id }) => snapshots.get(order.snapshot)?.get(id));
      case "upload":
        if (order.parts.length > 0)
          snapshots.set(
            String(order.dateMs),
            present(this.#capture, "an upload has a capture").contents,
          );
        return {};
      case "install":
        return this.#around.hasStray(this.host) ? null : this.#install(order);
      case "drop":
        return order.what === "left" && this.#around.hasStray(this.host) ? null : this.#drop(order);
      case "remove":
        this.live.delete(order.name);
        return {};
      case "serve":
      case "watch":
        return null;
    }
  }

  #fetch(order: OrderOf<"fetch">): DataResult | null {
    const source = present(this.#around.disks.get(order.source), "a source is a machine");
    const isServed = source.#present.some(({ id }) => id === order.id) && !source.host.isPaused;
    if (!isServed || this.#around.world.network.isCut(order.source, this.host.id)) return null;
    if (order.from === "stopped" && this.#around.hasStray(source.host)) return null;
    if (order.from === "live") return this.#receive(order, () => ({ before: null, isTorn: true }));
    if (order.from === "stopped")
      return this.#receive(order, (part) => source.live.get(placeOf(part))?.content);
    if (source.#capture?.generation !== order.generation) return FAILED;
    for (const [id, content] of source.#capture.contents)
      this.generations.set(`${order.generation} ${id}`, content);
    return {};
  }

  #receive(order: DataOrder, find: (part: Part) => Content | undefined): DataResult {
    const contents = read(order, find);
    if (contents === null) return MISSING;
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
      else this.live.set(placeOf(part), { content, operation: order.operation });
      this.incoming.delete(part.id);
      return old !== undefined;
    });
    return { bytes: sizes(displaced.map(({ id }) => id)) };
  }

  #drop(order: OrderOf<"drop">): DataResult {
    for (const part of order.parts) {
      const key = `${order.generation} ${part.id}`;
      const content =
        order.what === "left" ? this.live.get(placeOf(part))?.content : this.generations.get(key);
      if (order.what === "left") this.live.delete(placeOf(part));
      if (order.what === "work") this.#capture = null;
      if (order.what === "work") this.incoming.delete(part.id);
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
