import { statfs } from "node:fs/promises";
import { dirname } from "node:path";
import type { BlobView, Manifest } from "../../../contract/artifacts.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { minFreeBytes } from "../../machine/disk-pressure.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { idOf, storedBytesOf } from "./manifest.ts";
import type { ArtifactStore } from "./store.ts";

/** Without a budget, only the user's own artifacts in use may exceed this share of the disk. */
const BUDGET_SHARE = 0.2;
/** Files that only pass through may use this share of the space that the node keeps free. */
const PASSING_SHARE = 0.75;
const MIB = 1 << 20;

/** What the jobs of the cluster mean for a node's artifacts. */
export interface Claims {
  /** Whether the arriving artifact is the copy of an image that a registry has too. */
  readonly isPulled: boolean;
  /** What may be deleted, the least useful first. If it is urgent, that includes such copies. */
  readonly spare: (isUrgent: boolean) => readonly Manifest[];
  /** Whether `orch image rm` would refuse it. */
  readonly isNeeded: (manifest: Manifest) => boolean;
}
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

  /** Whether a part of this size fits into the budget and beside the reserve as they are. */
  async hasPlenty(part: string, bytes: number): Promise<boolean> {
    const { freeBytes, reserveBytes, budgetBytes } = await this.#disk();
    const heldBytes = storedBytesOf(this.#store.keptBlobs) + this.#store.otherPartsBytes(part);
    return bytes < Math.min(freeBytes - reserveBytes, budgetBytes - heldBytes);
  }

  /**
   * Runs `work`, which stores the blobs. First deletes as many of the spare artifacts as that
   * needs, in their order. Throws OrchError `too-large` if that is not enough, and deletes none.
   */
  async holding(
    blobs: readonly BlobView[],
    claims: Claims,
    work: () => Promise<void>,
  ): Promise<void> {
    const promise = [...blobs];
    this.#promised.add(promise);
    try {
      const { surplus, refusal } = await this.#surplus(claims);
      if (refusal !== null) throw refusal;
      for (const each of surplus) await this.#store.remove(idOf(each), each.addedAtMs);
      await work();
    } finally {
      this.#promised.delete(promise);
    }
  }

  /** Deletes spare artifacts while the disk is short or the budget is exceeded. */
  async trim(claims: Claims): Promise<void> {
    const { surplus } = await this.#surplus(claims);
    for (const each of surplus) await this.#store.remove(idOf(each), each.addedAtMs);
  }

  async #surplus(
    claims: Claims,
  ): Promise<{ surplus: readonly Manifest[]; refusal: OrchError | null }> {
    const { freeBytes, reserveBytes, budgetBytes } = await this.#disk();
    const promised = [...this.#promised].flat();
    const newBytes = storedBytesOf(
      promised
        .filter(({ hash }) => !this.#store.blob(hash))
        .map((blob) => ({
          ...blob,
          storedBytes: Math.max(0, blob.storedBytes - this.#store.partBytes(blob.hash)),
        })),
    );
    const left = new Set(this.#store.manifests());
    const usedBytes = (): number =>
      storedBytesOf([...promised, ...left.values().flatMap(({ blobs }) => blobs)]);
    const heldBytes = storedBytesOf([...left].flatMap(({ blobs }) => blobs));
    const diskBytes = usedBytes() + freeBytes - reserveBytes - newBytes;
    const isStrict = this.#settings.imageBudgetMib !== null || claims.isPulled;
    const limitBytes = isStrict ? budgetBytes : Infinity;
    // An upload is on the disk already. It may stay in the reserve only within the budget.
    const hasGrown = usedBytes() > heldBytes;
    const surplus: Manifest[] = [];
    const shrink = (bytes: number, isUrgent: boolean): void => {
      for (const manifest of usedBytes() > bytes ? claims.spare(isUrgent) : [])
        if (usedBytes() > bytes && left.delete(manifest)) surplus.push(manifest);
    };
    shrink(Math.min(budgetBytes, diskBytes), false);
    shrink(Math.min(limitBytes, diskBytes), true);
    const bytes = usedBytes();
    const isFull = bytes > diskBytes && (newBytes > 0 || (hasGrown && bytes > budgetBytes));
    if (bytes <= limitBytes && !isFull) return { surplus, refusal: null };
    const removable = [...left].filter((each) => each.kind === "image" && !claims.isNeeded(each));
    for (const manifest of removable) left.delete(manifest);
    const helpful = usedBytes() <= Math.min(limitBytes, diskBytes) ? removable : [];
    const refusal =
      bytes > limitBytes
        ? this.#over(bytes, budgetBytes, helpful)
        : this.#full(newBytes + reserveBytes, freeBytes, helpful);
    return { surplus, refusal };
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

  #full(bytes: number, freeBytes: number, removable: readonly Manifest[] = []): OrchError {
    const message = `The disk of node ${this.#settings.name} is too full: it has ${mib(freeBytes)} free, and needs over ${mib(bytes)}`;
    const hint = `Free space for ${this.#store.folder}.${removalHint(removable)}`;
    return new OrchError(fault("too-large", message, hint));
  }

  #over(bytes: number, budgetBytes: number, removable: readonly Manifest[]): OrchError {
    const message = `Node ${this.#settings.name} would hold ${mib(bytes)} of images, and its budget is ${mib(budgetBytes)}`;
    const hint = `Start the node with a larger --image-budget.${removalHint(removable)}`;
    return new OrchError(fault("too-large", message, hint));
  }
}

function removalHint(removable: readonly Manifest[]): string {
  const [first] = removable;
  if (first === undefined) return "";
  const key = first.key.replace("sha256:", "").slice(0, 12);
  return ` Or remove the images that no job needs, such as ${first.name}: \`orch image rm ${key}\`.`;
}

function mib(bytes: number): string {
  return `${Math.ceil(bytes / MIB)} MiB`;
}
