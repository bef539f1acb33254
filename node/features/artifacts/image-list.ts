import type { ImageView } from "../../../contract/artifacts.ts";
import { isoTime } from "../../../lib/time.ts";
import type { NodeId } from "../../../state/ids.ts";
import { isSameName } from "../../../state/services/image.ts";
import { COPIES, storedBytesOf } from "./manifest.ts";
import type { Held } from "./plan.ts";
import type { Wants } from "./wants.ts";

/** The shortest beginning of a key that names an image, as `orch image ls` shows it. */
const SHORT_KEY = /^(?:sha256:)?([0-9a-f]{12,64})$/u;

/** The held images, and the needed ones that nobody holds. By name, and the newest first. */
export function imageViews(
  held: readonly Held[],
  wants: Wants,
  nameOf: (node: NodeId) => string,
  messageOf: (key: string) => string,
): readonly ImageView[] {
  const view = (key: string, name: string, own?: Held): ImageView => ({
    name,
    key,
    architecture: own?.manifest.architecture ?? null,
    isPulled: wants.get(key)?.isPulled ?? false,
    isNeeded: wants.get(key)?.isNeeded ?? false,
    jobs: [...(wants.get(key)?.jobs ?? [])].toSorted(),
    holders: own?.nodes.map(nameOf).toSorted() ?? [],
    storedBytes: storedBytesOf(own?.manifest.blobs ?? []),
    addedAt: own === undefined ? null : isoTime(own.manifest.addedAtMs),
    // Another node may have stepped in for one that has failed.
    message: (own?.nodes.length ?? 0) < COPIES ? messageOf(key) : "",
  });
  const images = held.filter(({ manifest }) => manifest.kind === "image");
  const keys = new Set(images.map(({ manifest }) => manifest.key));
  const unheld = wants.values().filter((w) => w.isNeeded && w.service !== null && !keys.has(w.key));
  return [
    ...images.map((each) => view(each.manifest.key, each.manifest.name, each)),
    ...unheld.map(({ key, name }) => view(key, name)),
  ].toSorted(
    (a, b) => a.name.localeCompare(b.name) || (b.addedAt ?? "").localeCompare(a.addedAt ?? ""),
  );
}

/** Whether `word` is the image's name, however it is written, or the beginning of its key. */
export function isCalled({ name, key }: Pick<ImageView, "name" | "key">, word: string): boolean {
  if (isSameName(name, word)) return true;
  const short = SHORT_KEY.exec(word)?.[1];
  return short !== undefined && key.startsWith(`sha256:${short}`);
}
