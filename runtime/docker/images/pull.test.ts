import { expect, test } from "vitest";
import { isDenied, outageOf, pullHint } from "./pull-hint.ts";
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
  ["error from registry: Unauthenticated request. It has no permission", "private"],
  ["error from registry: Your authorization token has expired.", "private"],
  ["unexpected status from HEAD request to https://r.io/v2/a: 429 Too Many Requests", "limits"],
  ['Get "https://r.io/v2/": Forbidden', "proxy"],
  ["write /var/lib/docker/tmp/x: no space left on device", "disk"],
])("the hint for %s names its cause", (text, hint) => {
  expect(pullHint(text, "r.io", { kind: "none" })).toContain(hint);
});

test("a repeated line is no progress, but unpacking is", () => {
  const progress = new PullProgress();
  const add = (id: string, status: string, current: number): boolean =>
    progress.add(JSON.stringify({ id, status, progressDetail: { current } }));
  const round = (current: number): boolean[] => [
    add("a", "Downloading", current),
    add("b", "Waiting", 0),
    add("c", "Extracting", 0),
  ];
  expect([round(1), round(1), round(2)]).toEqual([
    [true, true, true],
    [false, false, true],
    [true, false, true],
  ]);
});

test.each([
  ['Get "https://r.io/v2/": Proxy Authentication Required', 500, false],
  ["Get https://r.io/v2/: Forbidden", 500, false],
  ['Get "https://r.io/v2/": denied: denied', 500, true],
  ["login attempt to https://r.io/v2/ failed with status: 403 Forbidden", 500, true],
  ["error from registry: any sentence", 401, true],
])("whether the registry has refused the login: %s", (text, status, expected) => {
  expect(isDenied(text, status)).toBe(expected);
});

test.each([
  ["received unexpected HTTP status: 503 Service Unavailable", 500, "busy"],
  ["error from registry: any sentence", 429, "busy"],
  ["dial tcp 10.0.0.1:443: connect: connection refused", 500, "away"],
  ["manifest unknown", 404, null],
])("the outage in %s", (text, status, expected) => {
  expect(outageOf(text, status)).toBe(expected);
});
