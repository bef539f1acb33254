import { statfs } from "node:fs/promises";
import { dirname } from "node:path";
import type { BlobView, Manifest } from "../../contract/artifacts.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { minFreeBytes } from "../machine/disk-pressure.ts";
import type { NodeSettings } from "../settings/settings.ts";
import { idOf, storedBytesOf } from "./manifest.ts";
import type { ArtifactStore } from "./store.ts";

/** The default budget, as a share of the disk. */
const BUDGET_SHARE = 0.2;
/** Files that only pass through may use this share of the space that the node keeps free. */
const PASSING_SHARE = 0.75;
const MIB = 1 << 20;

/** The artifacts that may be deleted, the least useful first. */
type Spare = () => readonly Manifest[];
type RoomSettings = Pick<NodeSettings, "name" | "imageBudgetMib" | "minFreeDiskMib">;

/** Keeps the artifacts of a node within its budget, and its disk from filling up. */
export class Room {
  readonly #store: ArtifactStore;
  readonly #settings: RoomSettings;
  /** The blobs of the artifacts that are arriving. */
  readonly #promised = new Set<readonly BlobView[]>();

  constructor(store: ArtifactStore, settings: RoomSettings) {
    this.#store = store;
    this.#settings = settings;
  }

  get mayHold(): boolean {
    return this.#settings.imageBudgetMib !== 0;
  }

  /** Throws OrchError `too-large` unless the disk can take this much for a short time. */
  async require(bytes: number): Promise<void> {
    const { freeBytes, reserveBytes } = await this.#disk();
    if (bytes > freeBytes - reserveBytes * (1 - PASSING_SHARE)) throw this.#full(bytes, freeBytes);
  }

  /**
   * Runs `work`, which stores the blobs. First deletes as many of the `spare` artifacts as that
   * needs, in their order. Throws OrchError `too-large` if that is not enough, and deletes none.
   */
  async holding(
    blobs: readonly BlobView[],
    spare: Spare,
    work: () => Promise<void>,
  ): Promise<void> {
    const promise = [...blobs];
    this.#promised.add(promise);
    try {
      const { surplus, refusal } = await this.#surplus(spare);
      if (refusal !== null) throw refusal;
      for (const each of surplus) await this.#store.remove(idOf(each), each.addedAtMs);
      await work();
    } finally {
      this.#promised.delete(promise);
    }
  }

  /** Deletes `spare` artifacts while the disk is short or the budget is exceeded. */
  async trim(spare: Spare): Promise<void> {
    const { surplus } = await this.#surplus(spare);
    for (const each of surplus) await this.#store.remove(idOf(each), each.addedAtMs);
  }

  async #surplus(
    spare: Spare,
  ): Promise<{ surplus: readonly Manifest[]; refusal: OrchError | null }> {
    const { freeBytes, reserveBytes, budgetBytes } = await this.#disk();
    const promised = [...this.#promised].flat();
    const newBytes = storedBytesOf(promised.filter(({ hash }) => !this.#store.blob(hash)));
    const left = new Set(this.#store.manifests());
    const usedBytes = (): number =>
      storedBytesOf([...promised, ...left.values().flatMap(({ blobs }) => blobs)]);
    const diskBytes = usedBytes() + freeBytes - reserveBytes - newBytes;
    const surplus: Manifest[] = [];
    const fits = (): boolean => usedBytes() <= Math.min(budgetBytes, diskBytes);
    for (const manifest of fits() ? [] : spare()) {
      if (fits()) break;
      left.delete(manifest);
      surplus.push(manifest);
    }
    if (usedBytes() > budgetBytes)
      return { surplus, refusal: this.#over(usedBytes(), budgetBytes) };
    const isFull = newBytes > 0 && usedBytes() > diskBytes;
    return { surplus, refusal: isFull ? this.#full(newBytes + reserveBytes, freeBytes) : null };
  }

  async #disk(): Promise<Record<"freeBytes" | "reserveBytes" | "budgetBytes", number>> {
    const { bsize, blocks, bavail } = await statfs(dirname(this.#store.folder));
    const { imageBudgetMib, minFreeDiskMib } = this.#settings;
    return {
      freeBytes: bavail * bsize,
      reserveBytes: minFreeBytes(blocks * bsize, minFreeDiskMib),
      budgetBytes: imageBudgetMib === null ? blocks * bsize * BUDGET_SHARE : imageBudgetMib * MIB,
    };
  }

  #full(bytes: number, freeBytes: number): OrchError {
    const message = `The disk of node ${this.#settings.name} is too full: it has ${mib(freeBytes)} free, and needs over ${mib(bytes)}`;
    return new OrchError(fault("too-large", message, `Free space for ${this.#store.folder}.`));
  }

  #over(bytes: number, budgetBytes: number): OrchError {
    const message = `Node ${this.#settings.name} would hold ${mib(bytes)} of images, and its budget is ${mib(budgetBytes)}`;
    const hint = "Start the node with a larger --image-budget, or use `orch image rm`.";
    return new OrchError(fault("too-large", message, hint));
  }
}

function mib(bytes: number): string {
  return `${Math.ceil(bytes / MIB)} MiB`;
}
