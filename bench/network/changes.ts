import { join } from "node:path";
import { idleServices, IMAGE, server } from "../../test/fixtures/machine-image.ts";
import type { Machines } from "../../test/fixtures/machines.ts";
import { Traffic } from "../../test/fixtures/traffic.ts";
import { heading, row, spread } from "./table.ts";

const PROGRAM = join(import.meta.dirname, "changes-main.ts");
const CHANGES = 20;
const SERVICES_PER_JOB = 500;

/**
 * One machine cannot run thousands of containers. So the tables of one node are measured with
 * invented tasks, and the whole cluster with services that have no tasks.
 */
export async function measureChanges(machines: Machines, sizes: readonly number[]): Promise<void> {
  const rising = sizes.toSorted((a, b) => a - b);
  heading("A task changes in one node's kernel and name server", "p50 ms", "p99 ms");
  const lines = await machines.at(4).sh(`node '${PROGRAM}' ${rising.join(" ")}`);
  for (const [at, line] of lines.split("\n").entries())
    row(
      `${rising[at]} services with two invented tasks each`,
      ...spread(line.split(" ").map(Number)),
    );

  heading("From a submit until another node knows the new name", "p50 ms", "slowest ms");
  const one = machines.at(1);
  await one.put("watch", { services: { caller: server(machines.at(2)) } });
  const caller = await machines.container("watch.caller");
  const base = `dns://${await caller.nameServer()}`;
  const traffic = new Traffic(caller, {
    targets: [`${base}/caller`],
    everyMs: 3,
    timeoutMs: 1_000,
  });
  const submit = async (job: string, compose: object, name: string): Promise<number> => {
    const [target, startMs] = [`${base}/${name}`, Date.now()];
    traffic.aim([target]);
    await one.put(job, compose);
    await traffic.next(1, (each) => each.isOk && each.target === target);
    const answered = traffic.samples.filter((each) => each.isOk && each.target === target);
    return Math.min(...answered.map(({ atMs, tookMs }) => atMs + tookMs)) - startMs;
  };
  let services = 0;
  for (const size of rising) {
    while (services < size) {
      const [job, added] = [`idle${services}`, Math.min(SERVICES_PER_JOB, size - services)];
      await submit(job, idleServices(added, "watch_default"), `${job}_s${added}`);
      services += added;
    }
    const times = [];
    for (let change = 0; change < CHANGES; change++) {
      const name = `new-${size}-${change}`;
      const service = { image: IMAGE, pull_policy: "never", deploy: { replicas: 0 } };
      const compose = { ...idleServices(0, "watch_default"), services: { [name]: service } };
      times.push(await submit("changing", compose, name));
    }
    row(`${size} services without tasks`, ...spread(times));
  }
  await traffic.stop();
}
