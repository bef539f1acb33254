import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { present } from "../../../lib/assert.ts";
import { MemoryNode } from "../../../test/fixtures/api-server.ts";
import { jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { peersOf } from "../../../test/fixtures/peers.ts";
import type { Peers } from "../../network/peers/peers.ts";
import { SealingKey } from "./sealing-key.ts";
import { Vault } from "./vault.ts";

test("a node without the log gets a login only while it has a task from that registry", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-vault-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const key = new SealingKey(folder);
  await key.create();
  const { world, a } = NodeWorld.founded();
  const others = "b c d e f g h"
    .split(" ")
    .map((name) => world.join(name, a, { drivers: ["docker"] }));
  world.pass(30_000);
  const worker = present(
    others.find(({ node }) => !node.holdsLog),
    "at most seven nodes hold the log",
  );
  const vault = new Vault(key, () => undefined);
  vault.begin(peersOf(a.id, new MemoryNode(world, a)), a.node);
  for (const name of [
    "registry:r.io",
    "registry:other.io",
    "registry:r.io/app",
    "registry:docker.io/library/app",
    "registry:docker.io/team/db",
  ])
    a.write(
      {
        kind: "secret-put",
        name,
        data: await vault.seal(name, Buffer.from(name)),
        ifVersion: null,
      },
      name,
    );
  const ask = (host: string): string => {
    world.pass(1_000);
    return Buffer.from(vault.answer(worker.id, { kind: "login", host })).toString();
  };
  expect(ask("public.io")).toBe("");
  expect(() => ask("r.io")).toThrow("has no task");
  const constraints = [{ attribute: "node.id", operator: "==", value: worker.id } as const];
  a.write(jobPut("j", serviceSpec("s", { image: "r.io/app", driver: null, constraints })), "put");
  expect(ask("r.io")).toBe("registry:r.io");
  expect(ask("r.io/app")).toBe("registry:r.io");
  expect(() => ask("other.io")).toThrow("has no task");
  a.write({ kind: "job-stop", job: "j", service: null }, "stop");
  expect(() => ask("r.io")).toThrow("has no task");
  const volumes = [{ kind: "image", source: "other.io/files", target: "/files" } as const];
  a.write(
    jobPut("k", serviceSpec("s", { image: "app", driver: null, constraints, volumes })),
    "mount",
  );
  expect(ask("other.io")).toBe("registry:other.io");
  expect(ask("docker.io/library/app")).toBe("registry:docker.io/library/app");
  expect(ask("docker.io/library/public")).toBe("");
  expect(() => ask("docker.io/team/db")).toThrow("has no task");
});

test("two nodes that both take themselves for the manager end with the same first key", async () => {
  const { world, a } = NodeWorld.founded();
  const b = world.join("b", a);
  world.pass(30_000);
  const sides = [a, b].map((machine) => {
    const { id, node } = machine;
    const folder = mkdtempSync(join(tmpdir(), "orch-vault-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const key = new SealingKey(folder);
    const peers: Peers = peersOf(id, new MemoryNode(world, machine), (to, request, signal) =>
      present(
        sides.find((each) => each.id === to),
        "there are two",
      ).peers.serve(id, request, signal),
    );
    return { id, node, key, peers, vault: new Vault(key, () => undefined) };
  });
  for (const { node, peers, vault } of sides) {
    vi.spyOn(node.replica, "isManager", "get").mockReturnValue(true);
    vault.begin(peers, node);
  }
  for (const { vault } of sides) onTestFinished(vault.exchange.awaitFirstKey());
  await vi.waitFor(() => expect(sides.map(({ key }) => key.all.length)).toEqual([1, 1]), 10_000);
  expect(new Set(sides.map(({ key }) => key.find(null)?.id)).size).toBe(1);
});

test("a worker gets a secret and a login only while its task should run", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-vault-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const key = new SealingKey(folder);
  await key.create();
  const { world, a } = NodeWorld.founded();
  const b = world.join("b", a, { drivers: ["docker"] });
  const vault = new Vault(key, () => undefined);
  vault.begin(peersOf(a.id, new MemoryNode(world, a)), a.node);
  a.write({ kind: "node-role", node: b.id, role: "worker" }, "demote");
  for (const name of ["own", "other", "registry:r.io", "registry:other.io"]) {
    const data = await vault.seal(name, Buffer.from(name));
    a.write({ kind: "secret-put", name, data, ifVersion: null }, name);
  }
  world.pass(30_000);
  const place = { isFolder: false, target: "/run/secrets/s", uid: 0, gid: 0, mode: 0o444 };
  const file = { kind: "secret", external: true, name: "own", version: 1, ...place } as const;
  const constraints = [{ attribute: "node.id", operator: "==", value: b.id } as const];
  const service = serviceSpec("s", { image: "r.io/app", driver: null, constraints, files: [file] });
  a.write(jobPut("j", service), "put");
  world.pass(5_000);
  const { version = 0 } = a.node.replica.state.secrets.get("other") ?? {};
  const own = present(a.node.replica.state.tasksOfNode(b.id)[0]?.spec.files[0], "it has the file");
  const requests = [
    { kind: "content", job: "j", file: own },
    { kind: "content", job: "j", file: { ...file, name: "other", version } },
    { kind: "login", host: "r.io" },
    { kind: "login", host: "other.io" },
  ] as const;
  const given = (): readonly string[] =>
    requests.flatMap((request) => {
      try {
        return Buffer.from(vault.answer(b.id, request)).toString();
      } catch {
        return [];
      }
    });
  expect(given()).toEqual(["own", "registry:r.io"]);
  // The worker never hears of the stop, so it reports no end.
  b.isUp = false;
  a.write({ kind: "job-stop", job: "j", service: null }, "stop");
  world.pass(100);
  expect(a.node.replica.state.tasksOfNode(b.id)).toMatchObject([{ state: "running" }]);
  expect(given()).toEqual([]);
});
