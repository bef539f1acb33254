import type { Part } from "../../state/data/records.ts";

/** The content of a volume: its last write, and all before it. */
export interface Content {
  readonly before: Content | null;
  /** Set if it was read while a task wrote it. */
  readonly isTorn?: true;
  /** Set if no service works with it. */
  readonly isSpoiled?: boolean;
  /** The newest release that has changed its format. */
  readonly release?: number;
}

/** By the id of each part. */
export type Contents = ReadonlyMap<string, Content>;

/** A volume of an engine. `operation` has installed it, and is empty if a task has created it. */
export interface Place {
  content: Content;
  readonly operation: string;
  /** The identity of its top folder. */
  readonly folder: string;
  /** Set if it lies on the disk above, because its own is not mounted. */
  readonly isUnmounted?: true;
}

export function placeOf(part: Part): string {
  return part.kind === "anonymous"
    ? `${part.slot} ${part.sinceMs}`
    : part.kind === "volume"
      ? part.name
      : part.path;
}

/** Whether the content has all writes of `wanted`. */
export function contains(content: Content | null, wanted: Content): boolean {
  for (let at = content; at !== null; at = at.before) if (at === wanted) return true;
  return false;
}
