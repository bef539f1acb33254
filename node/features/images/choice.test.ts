import { expect, test } from "vitest";
import type { ImagePin, LocalImage } from "../../../state/services/image.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { serviceSpec } from "../../../test/fixtures/cluster.ts";
import { chooseImage, type Copies, type Sources } from "./choice.ts";

/** Build number `n` as the classic store and the containerd store report it. */
function classic(n: number): LocalImage {
  return { digest: null, id: `config${n}`, content: `content${n}`, createdMs: n };
}
function containerd(n: number): LocalImage {
  return { ...classic(n), digest: `index${n}`, id: `index${n}` };
}

interface Case extends Partial<Pick<Sources, "local" | "present" | "isUnpinned" | "isFresh">> {
  readonly pinned?: LocalImage;
  readonly other?: Partial<Copies>;
  /** Without it, the registry fails. */
  readonly remote?: string;
  readonly pull?: NonNullable<ServiceSpec["pull"]>;
}

const LEVEL_1: ImagePin = { digest: null, id: "config2" };
const PULLED: ImagePin = { digest: "index2", id: null };
const SECOND = { present: classic(2), other: { pinned: classic(2) } };

test.each<[string, Case, string]>([
  ["a new build", { ...SECOND, local: classic(3) }, "engine config3"],
  ["a new build with a digest", { ...SECOND, local: containerd(3) }, "engine index3"],
  [
    "a new build of a pulled image",
    { present: PULLED, pinned: containerd(2), local: containerd(3), remote: "index2" },
    "engine index3",
  ],
  ["an old build", { ...SECOND, local: classic(1) }, "job config2"],
  ["an old build with a digest", { ...SECOND, local: containerd(1) }, "job config2"],
  [
    "an old pull, while the registry is away",
    { present: PULLED, pinned: containerd(2), local: containerd(1) },
    "job null",
  ],
  [
    "a tag that was moved back on this node",
    { present: classic(2), pinned: classic(2), local: classic(1) },
    "engine config1",
  ],
  [
    "the other store's copy of a pin without content",
    { ...SECOND, present: LEVEL_1, local: containerd(2) },
    "job config2",
  ],
  ["an image that cannot be compared", { present: LEVEL_1, local: containerd(2) }, "failed"],
  ["an image on another node", { other: { tagged: classic(1) } }, "engine config1"],
  ["the same, but the service runs", { other: { tagged: classic(1) }, isUnpinned: true }, "failed"],
  [
    "a new build on another node",
    { present: classic(2), other: { pinned: classic(2), tagged: classic(3) } },
    "engine config3",
  ],
  [
    "an old build on another node",
    { present: classic(2), other: { pinned: classic(2), tagged: classic(1) } },
    "job config2",
  ],
  [
    "a period that has not passed",
    { present: PULLED, pull: { kind: "refresh", afterMs: 1 }, isFresh: true, remote: "index3" },
    "job null",
  ],
])("the choice for %s", async (_, { pinned, other, remote, pull, ...known }, expected) => {
  const choice = await chooseImage(serviceSpec("s", { image: "app:1", ...(pull && { pull }) }), {
    local: null,
    present: undefined,
    isUnpinned: false,
    isFresh: false,
    ...known,
    pinned: async () => pinned ?? null,
    others: async () => [{ tagged: null, pinned: null, ...other }],
    registry: async () =>
      remote === undefined
        ? { kind: "failed", reason: "denied", hint: "" }
        : { kind: "digest", digest: remote },
  });
  expect(choice?.kind === "found" ? `${choice.source} ${choice.pin.id}` : choice?.kind).toBe(
    expected,
  );
});
