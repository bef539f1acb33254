import { expect, test } from "vitest";
import { faultOf } from "../../../lib/errors.ts";
import type { ImagePin } from "../../../state/services/image.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { jobPut, jobSpec, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { ImageResolver } from "../../features/images/resolver.ts";
import { withChosenImages } from "./chosen-images.ts";
import { TokenImages } from "./token-images.ts";

const hash = (digit: string): string => `sha256:${digit.repeat(64)}`;
const ON_NODE = { digest: null, id: hash("a") };
const SENT = { digest: null, id: hash("b"), content: hash("b") };
const PULLED = { digest: hash("1"), id: null };
const unused = () => expect.unreachable();

/** Only the repository `open` needs no login. */
async function remote(image: string, login: unknown): Promise<string> {
  if (login === "anonymous" && !/\bopen\b/.test(image)) throw new Error("denied");
  return PULLED.digest;
}

/** Its engine has a build under every name. */
function resolverOf(cluster: TestCluster): ImageResolver {
  const loader = { sharedLayers: unused, load: unused, save: unused };
  const copies = { local: async () => ON_NODE, pinned: async () => null };
  return new ImageResolver({
    local: NodeWorld.founded().a,
    job: async (name) => cluster.state.jobs.get(name),
    network: { isConnected: () => false },
    engines: {
      images: { ...copies, remote, loader, checkLogin: unused, details: unused, provide: unused },
    },
    vault: { login: async () => null },
    ask: unused,
    survey: async () => [],
    artifacts: { find: async () => ({ held: [], blobs: [] }) },
  });
}

/** Returns the pin that the service gets, or the grants that the token lacks. */
async function deploy(
  cluster: TestCluster,
  changes: Partial<ServiceSpec>,
  { pin, grants = [] }: { readonly pin?: ImagePin; readonly grants?: readonly string[] } = {},
): Promise<unknown> {
  const job = jobSpec("shop", serviceSpec("web", changes));
  const asked = {
    token: { id: "1", name: "ci", role: "deploy", jobs: ["shop"], grants } as const,
    read: async () => ({ body: { spec: cluster.state.jobs.get("shop")?.spec }, headers: {} }),
    left: () => 60_000,
    registries: resolverOf(cluster),
  };
  const confined = (await TokenImages.admit(asked, job, undefined)) ?? unused();
  const choices = confined.confine(job, pin ? [{ service: "web", pin }] : []);
  const { spec, pinned, unresolved } = withChosenImages(job, choices);
  try {
    const { images } = await confined.resolve(unresolved);
    cluster.apply({ ...jobPut("shop", ...spec.services), images: [...pinned, ...images] });
    return cluster.state.jobs.get("shop")?.spec.services[0]?.imagePin ?? "no pin";
  } catch (error) {
    return faultOf(error).details["grants"];
  }
}

test.each<[Partial<ServiceSpec>, Parameters<typeof deploy>[2], unknown]>([
  [{ image: "open:1" }, {}, PULLED],
  [{ image: "open:1" }, { pin: ON_NODE }, PULLED],
  [{ image: "open:1" }, { pin: { ...PULLED, id: ON_NODE.id } }, PULLED],
  [{ image: "open:1" }, { pin: { digest: hash("2"), id: null } }, ["image=open"]],
  [{ image: "open:1", pull: { kind: "never" } }, {}, ["image=open"]],
  [{ image: `open@${PULLED.digest}` }, {}, "no pin"],
  [{ image: `open@${SENT.id}` }, {}, ["image=open"]],
  [{ image: "ghcr.io/bank/app:1" }, {}, ["image=ghcr.io/bank/app"]],
  [{ image: "bank/app:1" }, { pin: PULLED }, ["image=bank/app"]],
  [{ image: "bank/app:1" }, { grants: ["image=bank/*"] }, ON_NODE],
])("%j with %j gets %j", async (changes, options, expected) => {
  expect(await deploy(new TestCluster(), changes, options)).toEqual(expected);
});

test("a sent image gets a key of the token's own, which the job then keeps", async () => {
  const cluster = new TestCluster();
  const web = { image: "bank-web" };
  await deploy(cluster, web, { pin: SENT });
  const pin = cluster.state.jobs.get("shop")?.spec.services[0]?.imagePin ?? unused();
  expect(pin.content).not.toBe(SENT.content);
  expect(await deploy(cluster, web, { pin: SENT })).toEqual(pin);
  expect(await deploy(cluster, web, { pin })).toEqual(pin);
  expect(await deploy(cluster, web)).toEqual(pin);
  // Each of these would make a node look for the name instead.
  const ways = [
    { pull: { kind: "always" } },
    { pull: { kind: "never" } },
    { options: { platform: "linux" } },
  ] as const;
  for (const way of ways)
    expect(await deploy(cluster, { ...web, ...way })).toEqual(["image=bank-web"]);
});

test("a job keeps the private image that an admin has given it, but gets no other tag", async () => {
  const cluster = new TestCluster();
  const put = jobPut("shop", serviceSpec("web", { image: "private:1" }));
  cluster.apply({ ...put, images: [{ service: "web", source: "registry", pin: PULLED }] });
  expect(await deploy(cluster, { image: "private:1", command: ["b"] })).toEqual(PULLED);
  expect(await deploy(cluster, { image: "private:2" })).toEqual(["image=private"]);
});
