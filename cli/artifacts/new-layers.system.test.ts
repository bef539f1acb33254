import { globSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { outputOf } from "../../io/programs.ts";
import { present } from "../../lib/assert.ts";
import { hashOfBlob } from "../../runtime/blobs.ts";
import { contentOf } from "../../runtime/docker/images/inspection.ts";
import { type PrivateEngine, startPrivateEngine } from "../../test/fixtures/docker-engine.ts";
import { Machines } from "../../test/fixtures/machines.ts";
import { newestDockerCliFolder } from "../../test/needs/newer.ts";
import { withTemporaryFolder } from "../temporary-folder.ts";
import { readNewLayers } from "./new-layers.ts";
import { inspectImage } from "./send-image.ts";

const BASE_BYTES = 20 << 20;
/** The classic store sends five layers at a time. */
const NEW_LAYERS = 6;

const docker = (...words: string[]) => outputOf("docker", words);

/** Makes the engine the user's, and builds `app` there. Its lowest layer is large. */
async function build(host: string, count: number): Promise<void> {
  vi.stubEnv("PATH", `${newestDockerCliFolder()}:${process.env["PATH"]}`);
  vi.stubEnv("DOCKER_HOST", host);
  const script = `head -c ${BASE_BYTES} /dev/urandom >base; echo >line
    { echo FROM scratch; echo COPY base /; seq -f 'COPY line /%g' ${count}
      echo 'HEALTHCHECK --interval=5s CMD ["check"]'; } >Dockerfile
    DOCKER_BUILDKIT=0 docker build -t app .`;
  await withTemporaryFolder((cwd) => outputOf("sh", ["-ec", script], { cwd }));
}

/** What the engine gives if the cluster has the lowest `knownCount` layers of the image. */
async function read(name: string, knownCount: number) {
  const image = present((await inspectImage(name)).details, "it has layers");
  const known = image.layers
    .slice(0, knownCount)
    .map((hash, at) => ({ hash, bytes: at === 0 ? BASE_BYTES : 0, storedBytes: 0 }));
  return withTemporaryFolder(async (folder) => {
    const [config, ...layers] = (await readNewLayers(image, folder, known)) ?? [];
    const { signal } = new AbortController();
    const hashes = layers.map(async ({ path }) => path && hashOfBlob(path, signal));
    const sizes = readdirSync(folder).map((file) => statSync(join(folder, file)).size);
    return {
      image,
      config: config?.path ? JSON.parse(readFileSync(config.path, "utf8")) : null,
      hashes: await Promise.all(hashes),
      largestBytes: Math.max(0, ...sizes),
    };
  });
}

afterAll(() => void vi.unstubAllEnvs());

describe.each(["newest", "newest-containerd"] as const)("the %s engine", (kind) => {
  let engine: PrivateEngine;
  beforeAll(async () => {
    engine = await startPrivateEngine(kind);
    await build(engine.host, NEW_LAYERS);
  });
  afterAll(() => engine.stop());

  test("gives the new layers and the settings, and keeps no trace of that", async () => {
    const list = () =>
      docker("images", "--digests", "--format={{.Repository}}:{{.Tag}} {{.Digest}}");
    const before = await list();
    const { image, config, hashes, largestBytes } = await read("app", 1);
    expect(hashes).toEqual([null, ...image.layers.slice(1)]);
    // The classic store begins to send the base, and is then interrupted.
    expect(largestBytes).toBeLessThan(kind === "newest-containerd" ? BASE_BYTES / 100 : Infinity);
    const { os: Os, architecture: Architecture, config: Config, rootfs } = config;
    const RootFS = { Layers: rootfs.diff_ids };
    expect(contentOf({ Id: "", Size: 0, Os, Architecture, Config, RootFS })).toBe(image.content);
    expect(await list()).toBe(before);
    const root = (await docker("info", "--format={{.DockerRootDir}}")).trim();
    expect(globSync(`${root}/image/*/distribution/*/sha256/*`)).toEqual([]);
  });

  test("is not asked for an image without a tag, which it would delete", async () => {
    const { id } = await inspectImage("app");
    await outputOf("docker", ["import", "-", "app"], { input: "\0".repeat(1024) });
    expect((await read(id, 1)).config).toBeNull();
    expect((await inspectImage(id)).id).toBe(id);
  });
});

describe("an engine with another loopback address", () => {
  let machines: Machines;
  beforeAll(async () => {
    machines = new Machines(0);
    const host = `unix://${machines.client.folder}/docker.sock`;
    await machines.client.powerOn();
    await machines.client.startEngine(`-H unix:///run/docker.sock -H ${host}`);
    await build(host, 1);
  });
  afterAll(() => machines.stop());

  test("is never told to push", async () => {
    const since = `--since=${Date.now() / 1_000}`;
    expect((await read("app", 1)).config).toBeNull();
    expect(await docker("events", since, `--until=${Date.now() / 1_000}`)).toBe("");
  });

  test("need not save an image whose layers are all known", async () => {
    expect(await read("app", 2)).toMatchObject({ config: { os: "linux" }, hashes: [null, null] });
  });
});
