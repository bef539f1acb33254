import { expect, test } from "vitest";
import { pullHint } from "./pull-hint.ts";
import { PullProgress } from "./pull-progress.ts";

test("the progress counts layers and loaded bytes, and does not fall during extraction", () => {
  const progress = new PullProgress();
  const total = 4 * 1024 * 1024;
  const texts = [
    { id: "1", status: "Pulling from app" },
    { id: "a", status: "Already exists" },
    { id: "b", status: "Downloading", progressDetail: { current: total / 4, total } },
    { id: "b", status: "Extracting", progressDetail: { current: 1, total } },
    { id: "b", status: "Pull complete", progressDetail: {} },
  ].map((line) => {
    progress.add(JSON.stringify(line));
    return progress.text;
  });
  expect(texts).toEqual([
    "waits for the registry",
    "1 of 1 layers, 0.0 MiB",
    "1 of 2 layers, 1.0 MiB",
    "1 of 2 layers, 4.0 MiB",
    "2 of 2 layers, 4.0 MiB",
  ]);
});

test.each(['{"error":"bad layer"}', '{"errorDetail":{"message":"bad layer"}}'])(
  "%s fails the pull",
  (line) => {
    expect(() => new PullProgress().add(line)).toThrow("bad layer");
  },
);

test.each([
  ["no basic auth credentials", "private, run `orch registry login r.io`"],
  ["pull access denied for a, repository does not exist", "Check the name"],
  ["manifest for r.io/a:2 not found: manifest unknown", "its tag"],
  ["no matching manifest for linux/arm64 in the manifest list entries", "platform"],
  ["dial tcp 10.0.0.1:443: connect: permission denied", "can reach r.io"],
  ["http: server gave HTTP response to HTTPS client", "insecure-registries"],
  ["toomanyrequests: You have reached your pull rate limit", "limits"],
  ["write /var/lib/docker/tmp/x: no space left on device", "disk"],
])("the hint for %s names its cause", (text, hint) => {
  expect(pullHint(text, "r.io", { kind: "none" })).toContain(hint);
});
