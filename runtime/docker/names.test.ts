import { expect, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import { renamings } from "./names.ts";
import { CLUSTER_LABEL, NAME_LABEL, NODE_LABEL, TASK_LABEL } from "./spec.ts";

const OWNER = { clusterId: "c", nodeId: "n", raftId: 1, host: "h", folder: "f" };

function own(task: string, name: string, State = "exited") {
  const Labels = {
    [CLUSTER_LABEL]: OWNER.clusterId,
    [NODE_LABEL]: OWNER.nodeId,
    [NAME_LABEL]: "db",
    [TASK_LABEL]: task,
    "com.docker.swarm.task.name": `j_db.${task}`,
  };
  return { Id: task, Names: [`/${name}`], Labels, State };
}

function ofCompose(name: string, State = "exited") {
  return { Id: "compose", Names: [`/${name}`], Labels: {}, State };
}

function after(
  kind: "start" | "stop" | "remove",
  ...containers: Parameters<typeof renamings>[0]
): readonly string[] {
  const step = { kind, task: taskId("1-0") };
  return renamings(containers, OWNER, "db", step).map((each) => each.join(" "));
}

test("a start takes the name from a stopped container, but not from one that runs", () => {
  const starting = own("1-0", "j_db.1-0", "created");
  expect(after("start", starting, ofCompose("db"))).toEqual(["compose db.compose", "1-0 db"]);
  expect(after("start", starting, own("0-0", "db"))).toEqual(["0-0 j_db.0-0", "1-0 db"]);
  expect(after("start", starting, ofCompose("db", "running"))).toEqual([]);
  expect(after("start", starting, own("0-0", "db", "running"))).toEqual([]);
});

test("a stop frees the name, for a successor, for Compose's container, or for nobody", () => {
  const [stopped, aside] = [own("1-0", "db"), ofCompose("db.compose")];
  const successor = own("2-0", "j_db.2-0", "running");
  expect(after("stop", successor, stopped, aside)).toEqual(["1-0 j_db.1-0", "2-0 db"]);
  expect(after("stop", stopped, aside)).toEqual(["1-0 j_db.1-0", "compose db"]);
  expect(after("stop", stopped)).toEqual(["1-0 j_db.1-0"]);
});

test("a removal returns the name to Compose, unless a stopped task still has it", () => {
  expect(after("remove", ofCompose("db.compose"))).toEqual(["compose db"]);
  expect(after("remove", own("2-0", "db"), ofCompose("db.compose"))).toEqual([]);
});
