import { createHash } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import { expect, onTestFinished, test } from "vitest";
import { holdingsSchema, type Manifest } from "../../../contract/artifacts.ts";
import { MemoryNode } from "../../../test/fixtures/api-server.ts";
import { jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { type Machine, NodeWorld } from "../../../test/fixtures/node-world.ts";
import { peersOf } from "../../../test/fixtures/peers.ts";
import { Artifacts } from "./artifacts.ts";
import { Inventory } from "./inventory.ts";
import { wantsOf } from "./wants.ts";

const NAMES = ["own", "other", "orch"] as const;
const hashOf = (name: string): string =>
  `sha256:${createHash("sha256").update(name).digest("hex")}`;

/** The node stores the images `own` and `other`, and the package `orch`. */
async function holder(world: NodeWorld, machine: Machine) {
  const dataDir = mkdtempSync(join(tmpdir(), "orch-allowance-"));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const local = new MemoryNode(world, machine);
  const peers = peersOf(machine.id, local);
  const settings = { name: "", dataDir, imageBudgetMib: 100, minFreeDiskMib: 0 };
  const network = { isConnected: () => true };
  const artifacts = new Artifacts({ peers, local, network, settings, log: () => {} });
  for (const name of NAMES) {
    await artifacts.store.write(name, 0, [gzipSync(name)]);
    const blobs = [await artifacts.store.admit(name, hashOf(name))];
    const kind = name === "orch" ? "package" : "image";
    const rest = { architecture: null, createdMs: null, origin: "push", addedAtMs: 0 } as const;
    await artifacts.store.keep({
      kind,
      name,
      key: hashOf(name),
      blobs,
      ...rest,
    } satisfies Manifest);
  }
  return { artifacts, peers, local };
}

/** The worker `b` runs the image `own`, and the manager `a` runs `other`. */
function cluster() {
  const { world, a } = NodeWorld.founded();
  const [b, c] = [world.join("b", a, { drivers: ["docker"] }), world.join("c", a)];
  a.write({ kind: "node-role", node: b.id, role: "worker" }, "demote");
  for (const [name, value] of Object.entries({ own: "b", other: "a" })) {
    const constraints = [{ attribute: "node.name", operator: "==", value } as const];
    const image = `${name}@${hashOf(name)}`;
    a.write(jobPut(name, serviceSpec("s", { image, driver: null, constraints })), name);
  }
  world.pass(30_000);
  return { world, a, b, c };
}

test("a worker gets the images of its current tasks and the packages, and lists nothing", async () => {
  const { world, a, b, c } = cluster();
  const { peers } = await holder(world, a);
  const ask = ({ id }: Machine, request: object): Promise<Buffer> =>
    buffer(peers.serve(id, Buffer.from(JSON.stringify(request)), new AbortController().signal));
  const seenBy = async (machine: Machine, only: object | null): Promise<readonly string[]> => {
    const question = { kind: "holdings", only, blobs: NAMES.map(hashOf) };
    const answer = await ask(machine, { kind: "inspect", question, node: null });
    const { manifests, blobs } = holdingsSchema.parse(JSON.parse(answer.toString()));
    return [...manifests.map(({ name }) => name), ...blobs.map(() => "blob")];
  };
  const readBy = async (machine: Machine): Promise<readonly string[]> => {
    const asked = { kind: "blob", offset: 0, bytes: 100, isSuspect: false };
    const reads = NAMES.map((name) => ask(machine, { ...asked, hash: hashOf(name) }));
    const results = await Promise.allSettled(reads);
    return NAMES.filter((_, at) => results[at]?.status === "fulfilled");
  };
  expect([await seenBy(c, null), await readBy(c)]).toEqual([
    [...NAMES, "blob", "blob", "blob"],
    NAMES,
  ]);
  expect(await seenBy(b, null)).toEqual([]);
  expect(await seenBy(b, { keys: [], names: NAMES })).toEqual([]);
  expect(await seenBy(b, { keys: NAMES.map(hashOf), names: [] })).toEqual(["own", "orch"]);
  expect(await readBy(b)).toEqual(["own", "orch"]);
  a.write({ kind: "job-stop", job: "own", service: null }, "stop");
  world.pass(1_000);
  expect(await readBy(b)).toEqual(["orch"]);
});

test("a worker is not asked for images, and deletes those that it held", async () => {
  const { world, a, b } = cluster();
  const { artifacts, local } = await holder(world, a);
  const { state } = a.node.replica;
  expect(state.tasksOfNode(b.id)).toMatchObject([{ state: "running" }]);
  expect(wantsOf(state).get(hashOf("own"))?.nodes.size).toBe(0);
  expect(new Inventory(a.id, local, artifacts).readyNodes.map(({ name }) => name)).toEqual([
    "a",
    "c",
  ]);
  const former = (await holder(world, b)).artifacts;
  for (const each of [former, artifacts]) onTestFinished(each.start());
  await expect.poll(() => former.store.manifests()).toEqual([]);
  expect(artifacts.store.manifests()).toHaveLength(NAMES.length);
});
