import type { MirrorOrder } from "../../state/data/mirror-orders.ts";
import type { DataResult } from "../../state/data/records.ts";

/*
 * Decides what a node does next for one mirror set, from its order and from what it observes on its
 * machine. So a new process of the node goes on where the last one has ended. See decision 0151.
 */

export interface MirrorObservation {
  /** The newest epoch that the node has noted on the disk of its image. Zero without a note. */
  readonly epoch: number;
  readonly hasImage: boolean;
  /** Whether a catch-up has begun to write to the image, and has not ended. */
  readonly isTorn: boolean;
  /** The epoch in which the node lets an owner write to its image. Null if it lets none. */
  readonly servedEpoch: number | null;
  /** Whether a write of that owner has failed on this disk. It is never answered. */
  readonly hasDiskError: boolean;
  /** The node's own mount of its image, with the epoch in which it was made. */
  readonly mount: {
    readonly epoch: number;
    readonly isWorking: boolean;
    /** Whether tasks can reach it. */
    readonly isExposed: boolean;
  } | null;
  /**
   * The way to the mirror of one epoch. Until the owner releases it, a write that the mirror has
   * not answered stays unconfirmed. It is `synced` once the mirror has all writes on its disk.
   */
  readonly link: {
    readonly epoch: number;
    readonly state: "catching-up" | "synced" | "broken";
  } | null;
}

export type MirrorAction =
  | "wait"
  /** Ends the programs through which an owner writes to this image. */
  | "fence"
  /** Ends the mount. Each write that it holds fails. */
  | "close"
  | "note-epoch"
  /** Mounts the image, and formats it first if `wholeEpoch` is zero. */
  | "open"
  | "expose"
  /** Confirms the held writes without the mirror, and ends the link. */
  | "release"
  /** Begins a link, and brings the mirror's image up to date. */
  | "catch-up"
  | "delete"
  | { readonly report: NonNullable<DataResult["mirror"]> };

export function nextMirrorAction(order: MirrorOrder, seen: MirrorObservation): MirrorAction {
  const { role, epoch, wholeEpoch, isMounted, mirror } = order;
  // A deposed manager may still send orders.
  if (epoch < seen.epoch) return "wait";
  if (seen.servedEpoch !== null && seen.servedEpoch !== epoch) return "fence";
  // Only the order for which a mount was made, and the mounted epochs after it, can use it.
  if (seen.mount !== null && (role !== "owner" || (!isMounted && seen.mount.epoch !== epoch)))
    return "close";
  // The disk is not mounted, or has gone back in time. A new note would hide that.
  const countsAsWhole = role === "owner" || (role === "mirror" && mirror?.isCurrent === true);
  const isWhole = seen.hasImage && !seen.isTorn && seen.epoch >= wholeEpoch;
  if (countsAsWhole && wholeEpoch > 0 && !isWhole) return { report: "image-lost" };
  if (seen.hasDiskError) return { report: "image-lost" };
  if (role === "delete" && seen.hasImage) return "delete";
  if (role === "delete") return { report: "deleted" };
  if (seen.epoch < epoch) return "note-epoch";
  return role === "owner" ? ownersAction(order, seen) : "wait";
}

function ownersAction(
  { epoch, isMounted, mirror }: MirrorOrder,
  { mount, link }: MirrorObservation,
): MirrorAction {
  // A mount that began anew would confirm writes that the mirror does not get.
  if (mount === null) return isMounted ? { report: "mount-lost" } : "open";
  if (!mount.isWorking) return { report: "mount-lost" };
  if (!isMounted) return { report: "mounted" };
  // The node is still the owner in a later epoch, so the log has dropped the mirror of that link.
  if (link !== null && link.epoch < epoch) return "release";
  if (!mount.isExposed) return "expose";
  if (mirror === null) return "wait";
  if (mirror.isDismissed || link?.state === "broken") return { report: "link-lost" };
  if (link === null) return mirror.isCurrent ? { report: "link-lost" } : "catch-up";
  return link.state === "synced" && !mirror.isCurrent ? { report: "current" } : "wait";
}

/** Whether the node lets `caller` begin to write to its image. It does so once in each epoch. */
export function mayServe(
  { role, epoch, owner, mirror }: MirrorOrder,
  asked: { readonly caller: string; readonly epoch: number },
  seen: Pick<MirrorObservation, "epoch" | "mount">,
): boolean {
  const isAsked = role === "mirror" && owner === asked.caller && epoch === asked.epoch;
  return isAsked && mirror?.isCurrent === false && seen.epoch === epoch && seen.mount === null;
}
