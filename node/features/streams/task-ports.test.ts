import { expect, test } from "vitest";
import { MemoryNode } from "../../../test/fixtures/api-server.ts";
import { idOf } from "../../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { answerOf, peersOf, silence } from "../../../test/fixtures/peers.ts";
import { taskView } from "../../../test/fixtures/views.ts";
import { taskPorts } from "./task-ports.ts";

test("each task's ports come from its own node, and a silent node gives null", async () => {
  const { world, a } = NodeWorld.founded();
  const peers = peersOf(idOf("c"), new MemoryNode(world, a), (peer) =>
    peer === idOf("a") ? silence() : answerOf([null, [20_000], null]),
  );
  const listenersOf = taskPorts(peers, {
    perform: (_step, done) => done({ kind: "done", ports: [20_000] }),
  });
  const tasks = [
    taskView({ node: idOf("a") }),
    taskView({ node: idOf("b"), image: "nginx" }),
    taskView({ node: idOf("c") }),
  ];
  const views = await listenersOf(tasks, 400);
  // The last task is a process, whose port on the machine stands for the one in its file.
  expect(views.map(({ ports }) => ports)).toEqual([null, [20_000], [8_080]]);
});
