import type { Fault } from "../../lib/errors.ts";
import type { ContainerSpec } from "../../runtime/engine.ts";
import { breakFault, breakOf, isNews, type Sights } from "../../state/data/lineage.ts";
import type { DataOrder, OrderOf } from "../../state/data/records.ts";
import { mountsPart } from "../../state/data/watches.ts";
import { placeOf } from "./data-content.ts";
import type { DataDisk } from "./data-disk.ts";

type Watch = OrderOf<"watch">;

/** Carries out `watch` orders. It looks only when node/features/volumes/watcher.ts would. */
export class SimWatcher {
  /** They are saved, so they outlast the node's process. */
  watches: readonly Watch[] = [];
  /** The last process that has got orders. */
  #life = 0;
  readonly #disk: DataDisk;

  constructor(disk: DataDisk) {
    this.#disk = disk;
  }

  take(orders: readonly DataOrder[]): void {
    const [before, { life }] = [this.watches, this.#disk.host];
    const known = ({ id }: Watch): Watch | undefined => before.find((each) => each.id === id);
    this.watches = orders.flatMap((each) => (each.kind === "watch" ? (known(each) ?? each) : []));
    for (const watch of this.watches)
      if (life !== this.#life || !before.includes(watch)) this.#look(watch);
    this.#life = life;
  }

  /** Call this often. */
  follow(): void {
    if (this.#life !== this.#disk.host.life) return;
    for (const watch of this.watches)
      if (watch.expected.break || (watch.wasCaptured && watch.isCramped !== this.#isCramped))
        this.#look(watch);
  }

  lookAgain(): void {
    for (const watch of this.watches) this.#look(watch);
  }

  /** Returns why the container must not use its data, or null. */
  check(container: ContainerSpec): Fault | null {
    for (const watch of container.isCheck ? [] : this.watches) {
      if (!watch.parts.some((part) => mountsPart(container, part))) continue;
      const found = breakOf(watch.expected, this.#look(watch));
      if (found !== null) return breakFault("The data", found);
    }
    return null;
  }

  get #isCramped(): boolean {
    return this.#disk.room !== "enough";
  }

  #look(watch: Watch): Sights {
    const [{ id, parts, expected, mayMark, wasCaptured }, disk] = [watch, this.#disk];
    const sights = disk.sightsOf(parts);
    const seen = parts.filter((part) => part.id in sights);
    for (const part of mayMark && breakOf(expected, sights) === null ? seen : [])
      if (!disk.marks.has(placeOf(part)))
        disk.marks.set(placeOf(part), expected.parts[part.id]?.mark ?? 0);
    const isCramped = wasCaptured && seen.length > 0 && this.#isCramped;
    if (isNews(expected, sights) || isCramped !== watch.isCramped)
      disk.report(id, { sights, isCramped });
    return sights;
  }
}
