import { expect, test } from "vitest";
import type { ArtifactDraft, Manifest } from "../../../contract/artifacts.ts";
import { checkScoped, MAX_SCOPED_BYTES, scopedDraft, scopeOf, UploadQuota } from "./scopes.ts";
import { spareOf } from "./wants.ts";

const KEY = `sha256:${"a".repeat(64)}`;
const RIGHTS = { role: "deploy", jobs: ["a", "b"], grants: [] } as const;
const SCOPE = scopeOf(RIGHTS) ?? "";
const ABOUT = {
  kind: "image",
  name: "app",
  key: KEY,
  architecture: null,
  createdMs: null,
  origin: "job",
} as const;
const DRAFT: ArtifactDraft = { ...ABOUT, blobs: [KEY], upload: "u" };

function manifestOf(name: string, bytes: number): Manifest {
  return { ...ABOUT, name, blobs: [{ hash: KEY, bytes, storedBytes: 1 }], addedAtMs: bytes };
}

test("only tokens with the same rights share a scope, and an admin has none", () => {
  const changes = [{ jobs: ["b", "a"] }, { jobs: ["a"] }, { grants: ["privileged"] }];
  expect(changes.map((each) => scopeOf({ ...RIGHTS, ...each }) === SCOPE)).toEqual([
    true,
    false,
    false,
  ]);
  expect([scopeOf(null), scopeOf({ ...RIGHTS, role: "admin" })]).toEqual([null, null]);
});

test("a folder keeps its key if that is the hash of its content, and a package is refused", () => {
  expect(scopedDraft(SCOPE, { ...DRAFT, kind: "folder" }).key).toBe(KEY);
  const wrong = [
    { kind: "package" },
    { kind: "folder", blobs: [KEY, KEY] },
    { kind: "folder", architecture: "x64" },
  ] as const;
  for (const each of wrong) expect(() => scopedDraft(SCOPE, { ...DRAFT, ...each })).toThrow("only");
});

test("an artifact has a largest size", () => {
  expect(() => checkScoped(manifestOf("a", MAX_SCOPED_BYTES), [])).not.toThrow();
  expect(() => checkScoped(manifestOf("a", MAX_SCOPED_BYTES + 1), [])).toThrow("20 GiB");
});

test("each scope may send so much in an hour, and empty requests count too", () => {
  const quota = new UploadQuota();
  quota.take("a", 10 * 2 ** 30, 0);
  expect(() => quota.take("a", 0, 3_599_999)).toThrow("10 GiB in an hour");
  expect(() => quota.take("b", 1, 3_599_999)).not.toThrow();
  expect(() => quota.take("a", 1, 3_600_000)).not.toThrow();
});

test("a full node gives up the unused images of tokens before older ones of an admin", () => {
  const held = [manifestOf("app", 1), manifestOf(scopedDraft(SCOPE, DRAFT).name, 2)];
  expect(spareOf(held, new Map(), true, () => Infinity)).toEqual(held.toReversed());
});
