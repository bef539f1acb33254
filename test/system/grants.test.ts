import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import type { ImageView } from "../../contract/artifacts.ts";
import { type PrivateEngine, startPrivateEngine } from "../fixtures/docker-engine.ts";
import { orch, type OrchFinished } from "../fixtures/orch-process.ts";
import { RealCluster } from "../fixtures/real-cluster.ts";
import { PASSWORD, Registry, USER } from "../fixtures/registry.ts";
import { need } from "../needs/need.ts";

/* One real node, its engine, and a registry that needs a login. The tests run in order. */

const folder = mkdtempSync(join(tmpdir(), "orch-grants-"));
const QUICK = { network_mode: "none", stop_grace_period: "0s" };
const BUILT = { ...QUICK, build: "app", command: ["sleep", "600"], volumes: ["./site:/site:ro"] };

let registry: Registry;
let engine: PrivateEngine;
let cluster: RealCluster;
let token = "";

beforeAll(async () => {
  need("docker-registry");
  registry = new Registry(folder);
  await registry.listen();
  return () => {
    registry.stop();
    rmSync(folder, { recursive: true });
  };
});

beforeAll(async () => {
  engine = await startPrivateEngine();
  return () => engine.stop();
});

beforeAll(async () => {
  await engine.importBusybox("base:1");
  const environment = { DOCKER_HOST: engine.host, DOCKER_CONFIG: folder };
  cluster = await RealCluster.start({ nodes: 1, flags: ["--driver", "docker"], environment });
  return () => cluster.stop();
});

function pipeline(...words: readonly string[]): Promise<OrchFinished> {
  const ORCH_HOST = `http://${cluster.node(1).api}`;
  return orch(words, { ORCH_HOST, ORCH_TOKEN: token, DOCKER_HOST: engine.host });
}

/** Writes the job `shop` into a file, and returns its path. */
function fileWith(web: object): string {
  const path = join(folder, "compose.yaml");
  writeFileSync(path, JSON.stringify({ name: "shop", services: { web } }));
  return path;
}

/** Returns the status and the body as one text. */
async function send(method: "PUT" | "POST", path: string, body: object): Promise<string> {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const options = { method, headers, body: JSON.stringify(body), timeoutMs: 30_000 };
  const { status, text } = await cluster.node(1).request(path, options);
  return `${status} ${text}`;
}

function plan(web: object, images: readonly object[] = []): Promise<string> {
  const compose = JSON.stringify({ services: { web } });
  return send("POST", "/v1/jobs/shop/plan", { compose, images });
}

test("a token builds and deploys its job, and enters it, without a grant for that", async () => {
  const create = ["token", "create", "ci", "-q", "--role", "deploy", "--job", "shop"];
  const grants = [
    `image=${registry.host}/ours*`,
    "port=8099",
    "domain=shop.test",
    "host-path=/opt",
  ];
  const flags = grants.flatMap((grant) => ["--allow", grant]);
  token = (await cluster.node(1).orch(...create, ...flags)).stdout.trim();
  mkdirSync(join(folder, "app"));
  // This is too large for a config, so it travels as an artifact.
  mkdirSync(join(folder, "site"));
  writeFileSync(join(folder, "site/page"), Buffer.alloc(4 << 20));
  writeFileSync(join(folder, "app/Dockerfile"), "FROM base:1\nENV RELEASE=one\n");
  expect(await pipeline("run", fileWith(BUILT))).toMatchObject({ code: 0 });
  expect(await pipeline("exec", "shop.web.1", "sh", "-c", "echo $RELEASE /site/*")).toMatchObject({
    stdout: "one /site/page\n",
  });
  expect((await pipeline("run", fileWith(BUILT))).stderr).toMatch(/keeps its image.*not changed/s);
}, 180_000);

test("a run and a plan get the same refusal, before any registry is asked", async () => {
  const web = { image: `${registry.host}/ours:1`, cap_add: ["NET_ADMIN"], volumes: ["/srv:/srv"] };
  const flags = "`--allow host-path=/srv --allow capability=NET_ADMIN`";
  expect(await pipeline("run", fileWith(web))).toMatchObject({
    code: 77,
    stderr: expect.stringContaining(flags),
  });
  expect(await plan(web)).toContain(flags);
  expect(registry.requests).toEqual([]);
});

test("the cluster's login and the images of its nodes need a grant", async () => {
  const [ours, theirs] = [await registry.push("ours", "a"), await registry.push("theirs", "b")];
  const host = { ORCH_HOST: `unix://${cluster.node(1).socketPath}` };
  await orch(["registry", "login", registry.host, "-u", USER], host, `${PASSWORD}\n`);
  const ports = [{ target: 80, published: 8099, mode: "host" }];
  const granted = { image: ours, ports, volumes: ["/opt:/opt"], "x-orch": { domain: "shop.test" } };
  expect(await plan(granted)).toMatch(/^200 .*image\.digest/);
  expect(await plan({ image: theirs })).toContain(`--allow image=${registry.host}/theirs`);
  expect(await plan({ image: "base:1", pull_policy: "never" })).toContain("--allow image=base");
});

test("a token can neither push an image, nor send one under the key of another", async () => {
  const admin = { ORCH_HOST: `unix://${cluster.node(1).socketPath}`, DOCKER_HOST: engine.host };
  expect(await orch(["image", "push", "base:1"], admin)).toMatchObject({ code: 0 });
  const images = () => cluster.node(1).get<ImageView[]>("/v1/images");
  const [pushed, own] = await images();
  const held = await send("POST", "/v1/artifacts/find", {
    keys: [pushed?.key, own?.key],
    blobs: [],
  });
  const { manifests } = JSON.parse(held.slice(4));
  expect(manifests).toMatchObject([{ name: expect.stringMatching(/^token-.*\/shop-web/) }]);
  const { addedAtMs: _, blobs, ...about } = manifests[0];
  const hashes = blobs.map(({ hash }: { hash: string }) => hash);
  const draft = {
    ...about,
    name: "base:1",
    key: pushed?.key,
    blobs: hashes,
    upload: crypto.randomUUID(),
  };
  const put = (changes: object) => send("POST", "/v1/artifacts", { ...draft, ...changes });
  expect(await put({ origin: "push" })).toContain("may not push");
  expect(await put({})).toContain('"isDone":true');
  expect(await put({ blobs: hashes.slice(1) })).toContain("has another image under the key");
  const same = (await images()).filter(({ key, name }) => key === pushed?.key || name === "base:1");
  expect(same).toEqual([pushed]);
  const pin = { digest: null, id: pushed?.key, content: pushed?.key };
  const planned = await plan({ image: "base:1" }, [{ service: "web", pin }]);
  expect([planned.slice(0, 3), planned.includes(pushed?.key ?? "")]).toEqual(["200", false]);
});

test("a token does not enter a job to which an admin has given more", async () => {
  const more = { ...QUICK, image: "base:1", command: ["sleep", "600"], cap_add: ["SYS_NICE"] };
  const answer = await cluster.put(
    cluster.node(1),
    "shop",
    JSON.stringify({ services: { web: more } }),
  );
  expect(answer.status).toBe(200);
  // The old task stops first, so the slot has no task to enter for a moment.
  await expect
    .poll(() => pipeline("exec", "shop.web.1", "true"))
    .toMatchObject({
      stderr: expect.stringContaining("capability=SYS_NICE for web.cap_add, which the job has now"),
    });
});
