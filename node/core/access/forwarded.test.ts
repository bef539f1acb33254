import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { idOf, jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { DataScene } from "../../../test/fixtures/data-scenes.ts";
import { everyRequest, nameOf } from "../../../test/fixtures/forwarded-requests.ts";
import type { Query, Request } from "../request.ts";

/** `a` is the manager, `b` a full member without the log, and `c` a worker. */
function withWorker(): DataScene {
  const scene = new DataScene("bc");
  scene.write({ kind: "node-role", node: idOf("c"), role: "worker" });
  scene.world.until("c is a worker", () => scene.machine("c").node.isWorker);
  return scene;
}

function outcome(scene: DataScene, name: string, request: Request): string {
  const machine = scene.machine(name);
  const id = machine.request(request);
  scene.world.settle();
  const response = machine.answer(id);
  return response.kind === "ok" ? "ok" : response.fault.code;
}

const read = (query: Query): Request => ({ kind: "read", query, stale: false });

test("a worker is refused every kind of request that is not about itself, and changes nothing", async () => {
  const scene = withWorker();
  const { lastIndex } = scene.a.node.replica.raft;
  const requests = await everyRequest();
  const served = requests.filter((request) => outcome(scene, "c", request) !== "forbidden");
  // A worker may have output of any job, so it may ask for each whether it still exists.
  expect(served.map(nameOf)).toEqual(["read job-created"]);
  expect(requests.length).toBeGreaterThan(60);
  expect(scene.a.node.replica.raft.lastIndex).toBe(lastIndex);
});

test.each(["node", "drain"] as const)("a worker may ask for `%s` only about itself", (kind) => {
  const scene = withWorker();
  const about = (node: string): string => outcome(scene, "c", read({ kind, node }));
  expect(["c", idOf("c"), "b", "nobody"].map(about)).toEqual([
    "ok",
    "ok",
    "forbidden",
    "forbidden",
  ]);
  expect(outcome(scene, "b", read({ kind, node: "c" }))).toBe("ok");
  expect(outcome(scene, "c", { ...read({ kind, node: "c" }), token: "any" })).toBe("forbidden");
});

test("a worker reads labels for Traefik only on behalf of its own tasks", () => {
  const scene = withWorker();
  scene.deploy(serviceSpec("proxy", { replicas: 3, labels: { "orch.proxy": "traefik" } }));
  const on = (name: string) =>
    present(
      scene.tasks.find(({ node }) => node === idOf(name)),
      "a task",
    ).id;
  const outcomes = [on("c"), on("b"), null].map((task) =>
    outcome(scene, "c", read({ kind: "proxied", task })),
  );
  expect(outcomes).toEqual(["ok", "forbidden", "forbidden"]);
});

test("a worker may have its own task replaced when the relay of its Docker socket has ended", () => {
  const scene = withWorker();
  const agent = serviceSpec("agent", { type: "system", dockerApi: "swarm" });
  scene.write(jobPut("j", agent, serviceSpec("web", { type: "system" })));
  scene.world.pass(30_000);
  const restart = (service: string, name: string): string => {
    const own = scene.tasks.find((each) => each.service === service && each.node === idOf(name));
    const task = present(own, "a task").id;
    const command = { kind: "task-restart", task, cause: "relay-ended" } as const;
    return outcome(scene, "c", { kind: "write", key: task, command });
  };
  expect([restart("agent", "b"), restart("web", "c"), restart("agent", "c")]).toEqual([
    "forbidden",
    "forbidden",
    "ok",
  ]);
});

test("a worker may leave, but not make another node leave", () => {
  const scene = withWorker();
  const leave = (name: string, force: boolean): string =>
    outcome(scene, "c", {
      kind: "write",
      key: `${name}-${force}`,
      command: { kind: "node-leave", node: idOf(name), force },
    });
  expect([leave("b", false), leave("c", true), leave("c", false)]).toEqual([
    "forbidden",
    "forbidden",
    "ok",
  ]);
});

test("a write that may have been done before the demotion is not reported as refused", () => {
  const scene = new DataScene("bc");
  const machine = scene.machine("c");
  scene.world.lose = ({ to, message }) => to === machine.id && message.kind === "forwarded";
  const id = machine.request(
    { kind: "write", key: "k", command: { kind: "hold-release" } },
    60_000,
  );
  scene.write({ kind: "node-role", node: machine.id, role: "worker" });
  scene.world.until("c is a worker", () => machine.node.isWorker);
  scene.world.lose = () => false;
  scene.world.until("an answer", () => machine.replies.has(id));
  expect(machine.answer(id)).toMatchObject({ fault: { code: "unknown" } });
});
