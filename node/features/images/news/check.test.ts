import { once } from "node:events";
import { createServer } from "node:http";
import { expect, onTestFinished, test } from "vitest";
import { jobSpec, serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { ImageCheck } from "./check.ts";
import { isVersion, newerTags } from "./tags.ts";

const TAGS =
  `latest 15 16 17 15.4 15.10 16.2 17.1 17.1-alpine 18beta1 18.0rc1 20240101 v1.2.3 v1.2.10
  v2.0.0 1.25-alpine3.19 1.27-alpine3.21 1.27-bookworm`.split(/\s+/);

test.each([
  ["15", ["17"]],
  ["17", []],
  ["15.4", ["15.10", "17.1"]],
  ["v1.2.3", ["v1.2.10", "v2.0.0"]],
  ["1.25-alpine3.19", ["1.27-alpine3.21"]],
  ["latest", []],
])("the newer tags of %s are %j", (own, newer) => {
  expect(newerTags(own, TAGS)).toEqual(newer);
});

test("the hash of a commit is no version", () => {
  expect(["sha-3f2a1bc", "3f2a1bc", "latest", "20240101", "1.2-alpine"].filter(isVersion)).toEqual([
    "20240101",
    "1.2-alpine",
  ]);
});

const digest = (n: number) => `sha256:${String(n).repeat(64)}`;

/** Like Docker Hub, it wants a token for a login, and lists tags in pages. */
async function registry() {
  const seen: string[] = [];
  const server = createServer(({ method, url = "", headers }, response) => {
    if (url.startsWith("/token"))
      return void response.end(JSON.stringify({ token: headers.authorization }));
    const challenge = `Bearer realm="http://${headers.host}/token",service="hub"`;
    if (headers.authorization !== `Bearer Basic ${btoa("ann:hush")}`)
      return void response.writeHead(401, { "www-authenticate": challenge }).end();
    seen.push(`${method} ${url}`);
    if (url.includes("busy")) return void response.writeHead(429).end();
    if (url.includes("gone")) return void response.writeHead(404).end();
    if (url.includes("manifests")) response.setHeader("docker-content-digest", digest(2));
    else if (!url.includes("last"))
      response.setHeader("link", '</v2/db/tags/list?last=16>; rel="next"');
    response.end(JSON.stringify({ tags: url.includes("last") ? ["17"] : ["15", "16"] }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const check = new ImageCheck(async () => ({
    kind: "password",
    username: "ann",
    password: "hush",
  }));
  const outdated = async (images: Readonly<Record<string, number | null>>) => {
    const services = Object.entries(images).map(([image, n]) =>
      serviceSpec(image.replace(":", "-"), {
        image: `127.0.0.1:${Object(server.address()).port}/${image}`,
        imagePin: { digest: n === null ? null : digest(n), id: null },
      }),
    );
    const views = await check.check([Object({ name: "shop", spec: jobSpec("shop", ...services) })]);
    return views.map(({ service, hasMoved, newer, failure }) => [
      service,
      failure ?? hasMoved,
      ...newer,
    ]);
  };
  return { seen, outdated };
}

test("a check finds moved and newer tags, pulls no manifest, and repeats no question", async () => {
  const { seen, outdated } = await registry();
  const images = { "db:15": 2, "db:17": 2, "web:latest": 1, "built:1": null };
  for (const _ of [1, 2])
    expect(await outdated(images)).toEqual([
      ["db-15", false, "17"],
      ["web-latest", true],
    ]);
  expect(seen.filter((line) => line.includes("manifests"))).toEqual(
    ["db/manifests/15", "db/manifests/17", "web/manifests/latest"].map((it) => `HEAD /v2/${it}`),
  );
});

test("a registry that limits its requests gets no further one", async () => {
  const { seen, outdated } = await registry();
  expect(await outdated({ "gone:1": 1, "busy:1": 1, "db:15": 1 })).toEqual([
    ["gone-1", expect.stringContaining("404")],
    ["busy-1", expect.stringContaining("limited")],
    ["db-15", expect.stringContaining("spared")],
  ]);
  expect(seen).toHaveLength(2);
});
