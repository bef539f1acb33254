import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { faultOf } from "../../../lib/errors.ts";
import { taskId } from "../../../state/ids.ts";
import type { ImagePin } from "../../../state/services/image.ts";
import { specOf } from "../../../test/compliance/engine.ts";
import { connect } from "../client.ts";
import { Images } from "./images.ts";
import { containerdFolders, DockerStorage } from "./cleanup.ts";

/* An engine of a few lines, which has `known` and answers each pull with `refusal`. */

const hash = (digit: string): string => `sha256:${digit.repeat(64)}`;
const BASE = { Os: "linux", Architecture: "amd64", RootFS: { Layers: [hash("0")] } };
const CLASSIC = { ...BASE, Id: hash("1"), Config: { User: "", Labels: { a: "1", b: "2" } } };
const CONTAINERD = {
  ...BASE,
  Id: hash("2"),
  RepoDigests: [`app@${hash("2")}`],
  Config: { Labels: { b: "2", a: "1" }, Volumes: {} },
};
const OTHER = { ...CLASSIC, Id: hash("3"), Config: { Cmd: ["other"] } };
const PLATFORM = "linux/amd64";
const INFO = {
  Name: hostname(),
  DockerRootDir: "/d",
  DriverStatus: [["driver-type", "io.containerd.snapshotter.v1"]],
  Containerd: { Address: "/var/run/docker/containerd/containerd.sock" },
};

let known: Readonly<Record<string, { readonly Id: string }>> = {};
let refusal = { status: 404, message: "pull access denied" };
let images: Images;
let storage: DockerStorage;

beforeAll(async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-images-"));
  const path = join(folder, "engine.sock");
  const server = createServer(({ method, url = "" }, answer) => {
    const [, name] = /^\/images\/(.+)\/json/u.exec(url) ?? [];
    const all = Object.values(known);
    const body = name === undefined ? all : (known[name] ?? all.find(({ Id }) => Id === name));
    if (method === "POST") answer.writeHead(refusal.status).end(JSON.stringify(refusal));
    else if (url === "/info") answer.end(JSON.stringify(INFO));
    else answer.writeHead(body === undefined ? 404 : 200).end(JSON.stringify(body ?? {}));
  });
  await once(server.listen(path), "listening");
  const client = connect({ kind: "socket", path });
  storage = new DockerStorage(client, { folder });
  images = new Images(client, storage);
  return () => {
    server.close();
    rmSync(folder, { recursive: true });
  };
});

/** The name from which a task's container is created, or the code of its failure. */
async function use(imagePin: ImagePin, isNever = false): Promise<string> {
  const policy = isNever && ({ pull: { kind: "never" } } as const);
  const spec = specOf({ image: "app:1", commands: { forever: [] } }, taskId("1-0"), {
    ...policy,
    options: { platform: PLATFORM },
  });
  let used = "";
  const create = async (name: string): Promise<void> => {
    await requireImage(name);
    used = name;
  };
  return images.use({ ...spec, image: "app:1", imagePin }, create).then(
    () => used,
    (error: unknown) => faultOf(error).code,
  );
}

async function requireImage(name: string): Promise<void> {
  if ((await images.local(name, PLATFORM)) === null)
    throw Object.assign(new Error("no such image"), { statusCode: 404 });
}

test.each([
  ["the classic store's image in the other store", CLASSIC, { "app:1": CONTAINERD }, "app:1"],
  ["the containerd store's image in the other", CONTAINERD, { "app:1": CLASSIC }, "app:1"],
  ["an image that has lost its tag", CLASSIC, { "app:1": OTHER, old: CONTAINERD }, hash("2")],
  ["another build", CLASSIC, { "app:1": OTHER }, "image-missing"],
  ["another build, with a digest", CONTAINERD, { "app:1": OTHER }, "image-missing"],
])("a task runs the pinned image or none: %s", async (_, submitted, there, expected) => {
  known = { "app:1": submitted };
  const pin = present(await images.local("app:1", PLATFORM), "the engine has it");
  known = there;
  expect(await use(pin)).toBe(expected);
});

test("pull_policy: never takes the node's own build", async () => {
  known = { "app:1": OTHER };
  expect(await use({ digest: null, id: CLASSIC.Id }, true)).toBe("app:1");
});

test.each([
  ["linux/x86_64", true],
  ["Linux/AMD64", true],
  ["amd64", true],
  ["linux/aarch64", false],
])("whether an amd64 image is for %s", async (platform, expected) => {
  known = { "app:1": CLASSIC };
  expect((await images.local("app:1", platform)) !== null).toBe(expected);
});

const PUBLISHED = { digest: hash("4"), id: null };
const BUILT = { digest: null, id: hash("5") };

test.each([
  [429, "error from registry: slow down", PUBLISHED, "engine-unavailable"],
  [500, "unexpected HTTP status: 503 Service Unavailable", PUBLISHED, "engine-unavailable"],
  [500, "dial tcp: connection refused", PUBLISHED, "engine-unavailable"],
  [500, "dial tcp: connection refused", BUILT, "image-missing"],
  [404, "manifest unknown", PUBLISHED, "image-missing"],
])("a pull that fails with %i %s", async (status, message, pin, code) => {
  known = {};
  refusal = { status, message };
  expect(await use(pin)).toBe(code);
});

test.each([
  ["/run/containerd/containerd.sock", '#root = "/a"\n[x]\nroot = "/b"', "/var/lib/containerd"],
  ["/var/run/containerd/containerd.sock", 'version = 2\nroot = "/data/c"', "/data/c"],
  ["/var/run/docker/containerd/containerd.sock", 'root = "/data/c"', "/d/containerd"],
])("the folder of the containerd at %s", (Address, config, expected) => {
  const info = { ...INFO, Containerd: { Address } };
  expect(containerdFolders(info, config)).toEqual([expected]);
  expect(containerdFolders({ ...info, DriverStatus: [] }, config)).toEqual([]);
});

test("the folders of an engine include that of its containerd", async () => {
  expect(await storage.folders()).toEqual(["/d", "/d/containerd"]);
});
