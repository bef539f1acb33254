import { expect, test } from "vitest";
import { platformsOf, taggedFor } from "./command.ts";

test.each([
  [[], null, ["arm64", "x64"], ["linux/arm64", "linux/amd64"]],
  [[], "linux/arm64", ["x64"], ["linux/arm64"]],
  [[], null, [], [null]],
  [["linux/arm64/v8", "linux/amd64"], null, ["arm64", "s390x"], ["linux/arm64/v8"]],
  [["linux/arm64"], null, [], ["linux/arm64"]],
])("build.platforms %j, platform %s and nodes %j", (platforms, platform, architectures, built) => {
  expect(platformsOf({ service: "web", platforms }, { platform, architectures })).toEqual(built);
});

test("a build that fits no node is refused", () => {
  const build = { service: "web", platforms: ["linux/arm64"] };
  expect(() => platformsOf(build, { platform: null, architectures: ["x64"] })).toThrow(
    "is built for linux/arm64, but the service needs linux/amd64",
  );
});

test("a further platform gets a tag of its own", () => {
  expect(taggedFor("host:5000/a", "linux/arm/v7")).toBe("host:5000/a:latest-arm-v7");
  expect(taggedFor("a:1", "linux/arm64")).toBe("a:1-arm64");
});
