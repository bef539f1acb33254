import { expect, test } from "vitest";
import type { ImagePin } from "../../../state/services/image.ts";
import { jobPut, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { db } from "../../../test/fixtures/data-cluster.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { ImageResolver } from "./resolver.ts";

const hash = (digit: string): string => `sha256:${digit.repeat(64)}`;
const OLD = { digest: hash("1"), id: hash("a") };
const RUNNING = { digest: hash("2"), id: hash("b") };
const NEW = { digest: hash("3"), id: hash("c") };
const BUILT = { digest: null, id: hash("d") };
const unused = () => expect.unreachable();
const UNUSED = {
  checkLogin: unused,
  details: unused,
  provide: unused,
  loader: { sharedLayers: unused, load: unused, save: unused },
};

test.each<[string, ImagePin, string | null, ImagePin]>([
  ["an old copy", OLD, RUNNING.digest, RUNNING],
  ["an old copy of a tag that has moved again", OLD, NEW.digest, RUNNING],
  ["an old copy and no registry", OLD, null, RUNNING],
  ["a new pull", NEW, NEW.digest, NEW],
  ["a new build", BUILT, null, BUILT],
])("the same file, sent to a node with %s", async (_, local, remote, expected) => {
  const cluster = new TestCluster();
  const put = jobPut("j", serviceSpec("s", { image: "app:1" }));
  cluster.apply({ ...put, images: [{ service: "s", source: "engine", pin: RUNNING }] });
  const images = {
    local: () => Promise.resolve(local),
    pinned: () => Promise.resolve(null),
    remote: () => (remote === null ? Promise.reject(new Error("away")) : Promise.resolve(remote)),
    ...UNUSED,
  };
  const resolver = new ImageResolver({
    local: NodeWorld.founded().a,
    job: (name) => Promise.resolve(cluster.state.jobs.get(name)),
    network: { isConnected: () => false },
    engines: { images },
    vault: { login: () => Promise.resolve(null) },
    ask: () => expect.unreachable(),
    survey: async () => [],
    artifacts: { find: async () => ({ held: [], blobs: [] }) },
  });
  cluster.apply({ ...put, images: (await resolver.resolve(put.spec, 10_000)).images });
  expect(cluster.state.jobs.get("j")?.spec.services[0]?.imagePin).toEqual(expected);
});

test("a series of requests waits only once for a silent registry", async () => {
  const asked: string[] = [];
  const remote = (image: string): Promise<string> => {
    asked.push(image);
    return Promise.withResolvers<string>().promise;
  };
  const resolver = new ImageResolver({
    local: NodeWorld.founded().a,
    job: () => Promise.resolve(undefined),
    network: { isConnected: () => false },
    engines: {
      images: {
        local: async () => null,
        pinned: async () => null,
        remote,
        ...UNUSED,
      },
    },
    vault: { login: () => Promise.resolve(null) },
    ask: () => expect.unreachable(),
    survey: async () => [],
    artifacts: { find: async () => ({ held: [], blobs: [] }) },
  });
  for (const image of ["r.io/a", "r.io/b", "other.io/a"]) {
    const { spec } = jobPut("j", serviceSpec("s", { image }));
    // With less time, a busy machine may use it up before the registry is asked.
    expect((await resolver.resolveInSeries(spec, 600)).failures).toHaveLength(1);
  }
  expect(asked).toEqual(["r.io/a", "other.io/a"]);
});

const build = (digit: string, createdMs: number) => ({
  digest: null,
  id: hash("e"),
  content: hash(digit),
  createdMs,
});

test.each([
  ["push", "no image", null, "7", {}],
  ["push", "an earlier build", build("6", 1), "7", {}],
  ["push", "a later build", build("8", 3), "8", {}],
  ["push", "no image for the service's platform", null, "5", { platform: "linux/arm64" }],
  ["job", "no image", null, "9", {}],
] as const)(
  "the image of a %s, a registry, and a node with %s",
  async (origin, _, local, expected, options) => {
    const about = { kind: "image", name: "docker.io/library/app" } as const;
    const pushed = (digit: string, atMs: number) => ({
      manifest: {
        ...about,
        key: hash(digit),
        architecture: digit === "5" ? "arm64" : "x64",
        blobs: [],
        origin,
        createdMs: 2,
        addedAtMs: atMs,
      },
      nodes: [],
    });
    const resolver = new ImageResolver({
      local: NodeWorld.founded().a,
      job: () => Promise.resolve(undefined),
      network: { isConnected: () => false },
      engines: {
        images: {
          ...UNUSED,
          local: async () => local,
          pinned: async () => null,
          remote: async () => hash("9"),
        },
      },
      vault: { login: () => Promise.resolve(null) },
      ask: () => expect.unreachable(),
      survey: async () => [],
      artifacts: { find: async () => ({ held: [pushed("5", 1), pushed("7", 2)], blobs: [] }) },
    });
    const { images } = await resolver.resolve(
      jobPut("j", serviceSpec("s", { image: "app", options })).spec,
      10_000,
    );
    expect(images.map(({ pin }) => pin.content ?? pin.digest)).toEqual([hash(expected)]);
  },
);

test.each([false, true])("silent holders (%s) may have a pushed image", async (isDoubtful) => {
  const images = { local: async () => null, pinned: async () => null };
  const resolver = new ImageResolver({
    local: NodeWorld.founded().a,
    job: () => Promise.resolve(undefined),
    network: { isConnected: () => false },
    engines: { images: { ...UNUSED, ...images, remote: async () => hash("9") } },
    vault: { login: () => Promise.resolve(null) },
    ask: () => expect.unreachable(),
    survey: async () => [],
    artifacts: { find: async () => ({ held: [], blobs: [], isDoubtful }) },
  });
  const { remarks } = await resolver.resolve(jobPut("j", serviceSpec("s")).spec, 10_000);
  expect(remarks).toHaveLength(Number(isDoubtful));
});

test("the holders are asked once about each tag, and never about a digest", async () => {
  const asked: unknown[] = [];
  const resolver = new ImageResolver({
    local: NodeWorld.founded().a,
    job: () => Promise.resolve(undefined),
    network: { isConnected: () => false },
    engines: {},
    vault: { login: () => Promise.resolve(null) },
    ask: () => expect.unreachable(),
    survey: async () => [],
    artifacts: { find: async ({ names }) => (asked.push(names), { held: [], blobs: [] }) },
  });
  const pinned = serviceSpec("pinned", { image: `db:1@${hash("1")}` });
  const tagged = ["a", "b"].map((name) => serviceSpec(name, { image: "app:1" }));
  await resolver.resolve(jobPut("j", pinned).spec, 10_000);
  await resolver.resolve(jobPut("j", pinned, ...tagged).spec, 10_000);
  expect(asked).toEqual([["app:1"]]);
});

test("for one service, the engine is asked once, while the holders answer", async () => {
  const asked: string[] = [];
  const local = async () => (asked.push("engine"), BUILT);
  const resolver = new ImageResolver({
    local: NodeWorld.founded().a,
    job: () => Promise.resolve(undefined),
    network: { isConnected: () => false },
    engines: { images: { ...UNUSED, local, pinned: unused, remote: unused } },
    vault: { login: () => Promise.resolve(null) },
    ask: unused,
    survey: unused,
    artifacts: { find: async () => (asked.push("holders"), { held: [], blobs: [] }) },
  });
  const { spec } = jobPut("j", serviceSpec("s", { image: "app:1" }));
  expect((await resolver.resolveInSeries(spec, 10_000)).images).toMatchObject([{ pin: BUILT }]);
  expect(asked.splice(0)).toEqual(["engine", "holders"]);
  // Advice needs the engine's image even if the service's policy does not.
  const pulled = jobPut("j", serviceSpec("s", { image: "app:1", pull: { kind: "always" } })).spec;
  const offers = [{ service: "s", image: "app:1", build: null, local: null }];
  await resolver.advise(pulled, { offers, pull: false, architectures: [["x64"]] }, 10_000);
  expect(asked).toContain("engine");
});

test.each([
  ["job", false, [hash("7")]],
  ["job", true, []],
  ["engine", false, []],
] as const)(
  "without a registry, a new job gets what a %s has sent (must be public: %s)",
  async (origin, mustBePublic, expected) => {
    const about = { kind: "image", name: "app", key: hash("7"), architecture: "x64" } as const;
    const manifest = { ...about, blobs: [], origin, createdMs: 2, addedAtMs: 1 };
    const images = { ...UNUSED, local: async () => null, pinned: async () => null };
    const resolver = new ImageResolver({
      local: NodeWorld.founded().a,
      job: () => Promise.resolve(undefined),
      network: { isConnected: () => false },
      engines: { images: { ...images, remote: () => Promise.reject(new Error("denied")) } },
      vault: { login: () => Promise.resolve(null) },
      ask: () => expect.unreachable(),
      survey: async () => [],
      artifacts: { find: async () => ({ held: [{ manifest, nodes: [] }], blobs: [] }) },
    });
    const { spec } = jobPut("j", serviceSpec("s", { image: "app" }));
    const found = await resolver.resolve(spec, 10_000, () => mustBePublic);
    expect(found.images.map(({ pin }) => pin.content)).toEqual(expected);
    expect(found.remarks).toHaveLength(expected.length);
  },
);

test.each([
  ["built", null, hash("2")],
  ["pulled", hash("2"), hash("1")],
])("a service with data and an image %s into the containerd store", async (_, remote, id) => {
  const stored = (digit: string) => ({ digest: hash(digit), id: hash(digit) });
  const [before, after] = [
    { ...stored("1"), content: hash("a") },
    { ...stored("2"), content: hash("b") },
  ];
  const cluster = new TestCluster();
  const put = jobPut("j", db({ image: "app" }));
  cluster.apply({ ...put, images: [{ service: "db", source: "engine", pin: before }] });
  const images = {
    ...UNUSED,
    local: async () => ({ ...after, createdMs: 2 }),
    pinned: async () => ({ ...before, createdMs: 1 }),
    remote: async () => remote ?? Promise.reject(new Error("denied")),
  };
  const resolver = new ImageResolver({
    local: NodeWorld.founded().a,
    job: async (name) => cluster.state.jobs.get(name),
    network: { isConnected: () => false },
    engines: { images },
    vault: { login: async () => null },
    ask: unused,
    survey: async () => [],
    artifacts: { find: async () => ({ held: [], blobs: [] }) },
  });
  const submit = async () =>
    cluster.apply({ ...put, images: (await resolver.resolve(put.spec, 10_000)).images });
  await submit();
  expect(cluster.state.jobs.get("j")?.spec.services[0]?.imagePin?.id).toBe(id);
  expect(await submit()).toMatchObject({ changed: false });
});
