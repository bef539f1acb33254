import { expect, test } from "vitest";
import { nodeId } from "../../state/ids.ts";
import type { ImagePin } from "../../state/services/image.ts";
import { jobPut, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../test/fixtures/node-world.ts";
import { ImageResolver } from "./resolver.ts";

const hash = (digit: string): string => `sha256:${digit.repeat(64)}`;
const OLD = { digest: hash("1"), id: hash("a") };
const RUNNING = { digest: hash("2"), id: hash("b") };
const NEW = { digest: hash("3"), id: hash("c") };
const BUILT = { digest: null, id: hash("d") };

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
    checkLogin: () => Promise.resolve(null),
  };
  const resolver = new ImageResolver({
    local: NodeWorld.founded().a,
    job: (name) => Promise.resolve(cluster.state.jobs.get(name)),
    network: { isConnected: () => false },
    engines: { images },
    vault: { login: () => Promise.resolve(null) },
    ask: () => expect.unreachable(),
    survey: async () => [],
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
        checkLogin: async () => null,
      },
    },
    vault: { login: () => Promise.resolve(null) },
    ask: () => expect.unreachable(),
    survey: async () => [],
  });
  for (const image of ["r.io/a", "r.io/b", "other.io/a"]) {
    const { spec } = jobPut("j", serviceSpec("s", { image }));
    // With less time, a busy machine may use it up before the registry is asked.
    expect((await resolver.resolveInSeries(spec, 600)).failures).toHaveLength(1);
  }
  expect(asked).toEqual(["r.io/a", "other.io/a"]);
});

/** The containerd store gives a digest to every image, also to one that was never pushed. */
test.each([
  ["goes to the nodes that have it", null, ["a"], 2],
  ["goes anywhere if a registry has it, which is asked only once", hash("5"), null, 1],
])("an image that one node lacks %s", async (_, remote, holders, questions) => {
  const local = { digest: hash("5"), id: hash("5") };
  const { node } = NodeWorld.founded(2).a;
  const memberList = Object.create(node.memberList, { others: { value: () => [nodeId("b")] } });
  let asked = 0;
  const resolver = new ImageResolver({
    local: { node: { featureLevel: 2, holdsLog: true, replica: node.replica, memberList } },
    job: () => Promise.resolve(undefined),
    network: { isConnected: () => false },
    engines: {
      images: {
        local: async () => local,
        pinned: async () => local,
        remote: async () => {
          asked += 1;
          return remote ?? Promise.reject(new Error("denied"));
        },
        checkLogin: async () => null,
      },
    },
    vault: { login: () => Promise.resolve(null) },
    ask: () => expect.unreachable(),
    survey: async () => [
      { id: nodeId("a"), name: "a", copies: { tagged: local, pinned: local } },
      { id: nodeId("b"), name: "b", copies: { tagged: BUILT, pinned: null } },
    ],
  });
  const { spec } = jobPut("j", serviceSpec("s", { image: "app:1" }));
  await resolver.resolve(spec, 10_000);
  const warning = { message: expect.stringContaining("s can run only on a") };
  expect(await resolver.resolve(spec, 10_000)).toMatchObject({
    images: [{ pin: local, holders }],
    remarks: holders === null ? [] : [warning],
  });
  expect(asked).toBe(questions);
});
