import { submissionOf } from "../../node/api/submit/submission.ts";
import { TICK_MS } from "../../node/core/timing.ts";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { jobPut } from "../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../test/fixtures/node-world.ts";

const JOB_TASKS = 100;

/** The real cores of many nodes in virtual time, with the real API of their manager. */
export async function startLarge(nodes: number, tasks: number): Promise<ApiServer> {
  const { world, a } = NodeWorld.founded();
  // The world would keep every message.
  world.lose = () => (world.sent.length = 0) > 0;
  for (let n = 2; n <= nodes; n++) world.join(`node-${String(n).padStart(3, "0")}`, a);
  const server = await ApiServer.of(world, a);
  const web = { image: "app:1", deploy: { replicas: JOB_TASKS - 1 } };
  const db = { image: "db:1", volumes: ["data:/data"] };
  const compose = JSON.stringify({ services: { web, db }, volumes: { data: {} } });
  for (let n = 1; n <= tasks / JOB_TASKS; n++) {
    const { spec } = submissionOf(`team-${n}`, { compose });
    a.write(jobPut(spec.name, ...spec.services), `put-${n}`);
    world.settle();
  }
  while (a.node.replica.state.taskCount("running") < tasks) server.pass(10 * TICK_MS);
  return server;
}
