import { expect, test } from "vitest";
import { parseImage, registryHost } from "./image.ts";

test.each([
  ["nginx", "docker.io", "docker.io/library/nginx", "latest", null],
  ["my.app:5000", "docker.io", "docker.io/library/my.app", "5000", null],
  ["team/app:1", "docker.io", "docker.io/team/app", "1", null],
  ["index.docker.io/nginx", "docker.io", "docker.io/library/nginx", "latest", null],
  ["localhost/app", "localhost", "localhost/app", "latest", null],
  ["host:5000/a/b", "host:5000", "host:5000/a/b", "latest", null],
  ["[::1]:5000/a:2@sha256:ab", "[::1]:5000", "[::1]:5000/a", "2", "sha256:ab"],
  ["evil.example/ghcr.io/a", "evil.example", "evil.example/ghcr.io/a", "latest", null],
])("%s is in the registry %s", (image, host, repository, tag, digest) => {
  expect(parseImage(image)).toEqual({ host, repository, tag, digest });
});

test("a registry may be written as a URL", () => {
  expect(["https://index.docker.io/v1/", "GHCR.io/team"].map(registryHost)).toEqual([
    "docker.io",
    "ghcr.io",
  ]);
});
