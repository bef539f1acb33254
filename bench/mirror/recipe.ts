import type { TaskView } from "../../contract/tasks.ts";
import { SOON } from "../../test/fixtures/databases/drill.ts";
import type { Holders } from "../../test/fixtures/databases/mirrors.ts";
import { ask, serverNamed } from "../../test/fixtures/databases/volumes.ts";
import { until } from "../../test/fixtures/node-process.ts";
import type { Lab } from "../../test/fixtures/servers/lab.ts";

/* The peer of a mirror: examples/postgres, as the job `recipe`. */

export async function openRecipe({ laptop }: Lab): Promise<void> {
  const script = `mkdir -p recipe; cd recipe
    cp /usr/local/lib/node_modules/orch/examples/postgres/compose.yaml .
    echo 'services: { db: { ports: ["5432:5432"] } }' >compose.override.yaml
    DB_PASSWORD=bench DB_MEMBER_PASSWORD=member orch run`;
  await laptop.sh(script, "", 900);
}

/** Waits until the primary runs with `standbys` others. `mirror` is the server of one of these. */
export function replicasOf(lab: Lab, standbys: 1 | 2): Promise<Holders> {
  const read = async (): Promise<Holders | null> => {
    const tasks = await ask<TaskView[]>(lab, "/v1/tasks?job=recipe");
    const well = tasks
      .filter((task) => task.service === "db" && task.healthy && task.code !== "check-failed")
      .filter(({ nodeName }) => serverNamed(lab, nodeName ?? "").isOn);
    const primary = well.find(({ active }) => active);
    const [mirror, third] = lab.servers.filter(({ name }) => name !== primary?.nodeName);
    if (!primary || !mirror || !third || well.length <= standbys) return null;
    return { owner: serverNamed(lab, primary.nodeName ?? ""), mirror, third };
  };
  return until(() => "The recipe lacks a replica", read, SOON.timeout, SOON.interval);
}
