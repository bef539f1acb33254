import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { idOf } from "../../../test/fixtures/cluster.ts";
import { DataScene } from "../../../test/fixtures/data-scenes.ts";
import { memberKeyOf } from "../../../test/fixtures/secrets.ts";
import { LOST_MS } from "../timing.ts";

function setRole(scene: DataScene, name: string, role: "member" | "worker"): void {
  scene.write({ kind: "node-role", node: idOf(name), role });
  scene.world.pass(30_000);
}

function renew(scene: DataScene): string {
  scene.write({ kind: "member-secret-renew" });
  scene.world.pass(5_000);
  return present(scene.manager.node.replica.state.renewal, "it was replaced").memberSecret;
}

const storedOn = (scene: DataScene, name: string) => {
  const { joinSecret, memberSecret, memberKey } = scene.machine(name).image.identity ?? {};
  return { joinSecret, memberSecret, memberKey };
};

const workerWith = (memberSecret: string) => ({
  joinSecret: "",
  memberSecret: "",
  memberKey: memberKeyOf(memberSecret),
});

test("a worker is sent no secret and stores none, until it is promoted", () => {
  const scene = new DataScene("bcd", true);
  const first = scene.manager.node.memberList.secrets.memberSecret;
  scene.world.sent.length = 0;
  setRole(scene, "b", "worker");
  expect(storedOn(scene, "b")).toEqual(workerWith(first));
  const memberSecret = renew(scene);
  scene.kill("b");
  scene.revive("b");
  expect(storedOn(scene, "b")).toEqual(workerWith(memberSecret));
  const { joinSecret } = scene.manager.node.replica.state;
  const sentTo = (name: string): string =>
    scene.world.sent
      .filter(({ to }) => to === idOf(name))
      .map(({ message }) => JSON.stringify(message))
      .join();
  for (const secret of [joinSecret, memberSecret]) {
    expect(sentTo("b")).not.toContain(secret);
    expect(sentTo("c")).toContain(secret);
  }
  expect(() => scene.read({ kind: "worker-token" })).not.toThrow();
  const asked = scene.machine("b").read({ kind: "worker-token" });
  scene.world.pass(1_000);
  expect(scene.machine("b").answer(asked)).toMatchObject({ fault: { code: "forbidden" } });

  setRole(scene, "b", "member");
  expect(storedOn(scene, "b")).toEqual({ joinSecret, memberSecret });
});

test("nodes that were off get the new key and their new roles, and are pending until then", () => {
  const scene = new DataScene("bcd");
  setRole(scene, "c", "worker");
  expect(scene.read({ kind: "connection-key" })).toEqual({ replacedAt: null, pending: [] });
  for (const name of "bc") scene.lose(name);
  setRole(scene, "b", "worker");
  setRole(scene, "c", "member");
  const memberSecret = renew(scene);
  expect(storedOn(scene, "d").memberSecret).toBe(memberSecret);
  expect(scene.read({ kind: "connection-key" })).toMatchObject({
    pending: ["b", "c"].map((name) => ({ name, isDown: true })),
  });
  for (const name of "bc") scene.revive(name);
  expect(storedOn(scene, "b")).toEqual(workerWith(memberSecret));
  expect(storedOn(scene, "c")).toEqual(storedOn(scene, "d"));
  expect(scene.read({ kind: "connection-key" })).toMatchObject({ pending: [] });
});

test("a node is pending while its updates are lost", () => {
  const scene = new DataScene("b");
  scene.world.lose = ({ to, message }) => to === idOf("b") && message.kind === "session-update";
  renew(scene);
  expect(scene.read({ kind: "connection-key" })).toMatchObject({ pending: [{ name: "b" }] });
  scene.world.lose = () => false;
  scene.world.pass(20_000);
  expect(scene.read({ kind: "connection-key" })).toMatchObject({ pending: [] });
});

test("the key is not replaced while a node that is on its way out would learn it", () => {
  const scene = new DataScene("bcd", true);
  scene.write({ kind: "node-role", node: idOf("b"), role: "worker" });
  expect(() => renew(scene)).toThrow("still being demoted");
  scene.world.pass(30_000);
  expect(renew(scene)).toBe(storedOn(scene, "c").memberSecret);
});

test("a lost node asks no worker for a session, and believes no worker", () => {
  const scene = new DataScene("bcd");
  setRole(scene, "b", "worker");
  scene.kill("a");
  scene.world.sent.length = 0;
  scene.world.pass(3 * LOST_MS);
  const lost = scene.machine("c");
  const asked = scene.world.sent.flatMap(({ from, to, message }) =>
    from === lost.id && message.kind === "session-open" ? to : [],
  );
  expect(new Set(asked)).toEqual(new Set([idOf("a"), idOf("d")]));

  const { members, index } = lost.node.memberList;
  const stranger = {
    id: idOf("x"),
    raftId: 9,
    name: "x",
    addresses: [],
    holdsLog: true,
    votes: true,
  };
  const knownMembers = { members: [...members, stranger], index: index + 1 };
  lost.deliver({ kind: "known-members", by: idOf("b"), knownMembers });
  lost.deliver({ kind: "removed", by: idOf("b") });
  scene.world.pass(5_000);
  expect(lost.node.memberList.knows(stranger.id)).toBe(false);
  expect(lost.others.filter(({ kind }) => kind === "stop")).toEqual([]);
  lost.deliver({ kind: "known-members", by: idOf("d"), knownMembers });
  expect(lost.node.memberList.knows(stranger.id)).toBe(true);
  lost.deliver({ kind: "removed", by: idOf("d") });
  scene.world.pass(5_000);
  expect(lost.others.filter(({ kind }) => kind === "stop")).not.toEqual([]);
});
