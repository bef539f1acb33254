import { createHash } from "node:crypto";
import type { BlobView, Manifest } from "../../../contract/artifacts.ts";

/** How many nodes hold each artifact. */
export const COPIES = 3;

/** An artifact is one architecture of one content under one name. */
export function idOf({ name, key, architecture }: Manifest): string {
  return createHash("sha256").update(`${name}\n${key}\n${architecture}`).digest("hex");
}

/** A blob that occurs twice is stored once. */
export function storedBytesOf(blobs: readonly BlobView[]): number {
  const sizes = new Map(blobs.map(({ hash, storedBytes }) => [hash, storedBytes]));
  return sizes.values().reduce((sum, bytes) => sum + bytes, 0);
}
