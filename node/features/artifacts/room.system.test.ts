import { createHash } from "node:crypto";
import { expect, test, vi } from "vitest";
import type { BlobView, Manifest } from "../../../contract/artifacts.ts";
import { faultOf } from "../../../lib/errors.ts";
import { idOf, storedBytesOf } from "./manifest.ts";
import { Room } from "./room.ts";
import { ArtifactStore } from "./store.ts";

const { statfs } = vi.hoisted(() => ({ statfs: vi.fn<() => Promise<object>>() }));
vi.mock("node:fs/promises", async (original) => ({ ...(await original<object>()), statfs }));

const MIB = 1 << 20;

function blobOf(name: string, sizeMib: number): BlobView {
  const hash = `sha256:${createHash("sha256").update(name).digest("hex")}`;
  return { hash, bytes: 0, storedBytes: sizeMib * MIB };
}

/**
 * Offers a new image to a node with a disk of 100 MiB, of which it keeps 10 free. Each held image
 * has 7 MiB, and its name says what it is to the jobs.
 */
async function offer(
  names: readonly string[],
  sizeMib: number,
  { imageBudgetMib = null as number | null, hasArrived = false, isPulled = false } = {},
) {
  const about = { kind: "image", architecture: null, createdMs: null, origin: "push" } as const;
  let held = names.map((name): Manifest => {
    const blob = blobOf(name, 7);
    return { ...about, name, key: blob.hash, blobs: [blob], addedAtMs: 0 };
  });
  const blob = blobOf("new", sizeMib);
  const blobs = () => [...held.flatMap((each) => each.blobs), ...(hasArrived ? [blob] : [])];
  const store = new ArtifactStore("/nonexistent/artifacts");
  store.manifests = () => held;
  store.blob = (hash) => blobs().find((each) => each.hash === hash);
  store.remove = async (id) => void (held = held.filter((each) => idOf(each) !== id));
  statfs.mockResolvedValue({ bsize: MIB, blocks: 100, bavail: 100 - storedBytesOf(blobs()) / MIB });
  const called = (name: string) => held.filter((each) => each.name === name);
  const claims = {
    isPulled,
    spare: (isUrgent: boolean) => [...called("unused"), ...(isUrgent ? called("pulled") : [])],
    isNeeded: ({ name }: Manifest) => name !== "unused" && name !== "fresh",
  };
  const room = new Room(store, { name: "n", imageBudgetMib, minFreeDiskMib: null });
  const refusal = await room.holding([blob], claims, async () => {}).then(() => null, faultOf);
  return { refusal, left: held.map(({ name }) => name) };
}

async function hint(names: readonly string[], sizeMib: number) {
  return (await offer(names, sizeMib, { imageBudgetMib: 22 })).refusal?.hint;
}

const NEEDED = ["running", "rollback"];

test("by default a release fits while the disk has room, and only unused images give way", async () => {
  expect(await offer(NEEDED, 7)).toEqual({ refusal: null, left: NEEDED });
  const left = [...NEEDED, "pulled"];
  expect(await offer([...left, "unused"], 69)).toEqual({ refusal: null, left });
});

test.each([false, true])("the reserve of the disk stays free (arrived: %s)", async (hasArrived) => {
  const { refusal, left } = await offer(NEEDED, 77, { hasArrived });
  expect([refusal?.message, left]).toEqual([expect.stringContaining("too full"), NEEDED]);
  expect(refusal?.hint).not.toMatch(/image rm|budget/u);
});

test("copies of pulled images get only a fifth of the disk", async () => {
  expect((await offer(NEEDED, 7, { isPulled: true })).refusal?.message).toContain("is 20 MiB");
});

test("a budget is a limit, and the hint offers `image rm` only if that makes room", async () => {
  expect(await hint(NEEDED, 9)).toBe("Start the node with a larger --image-budget.");
  expect(await hint([...NEEDED, "fresh"], 9)).not.toContain("image rm");
  const key = blobOf("fresh", 0).hash.slice(7, 19);
  expect(await hint([...NEEDED, "fresh"], 7)).toContain(`orch image rm ${key}`);
});
