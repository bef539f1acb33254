import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { IMAGE } from "../fixtures/machine-image.ts";
import * as known from "../swarm-peer/differences.ts";
import { Pair } from "../swarm-peer/pair.ts";
import { setup, type Step, works } from "../swarm-peer/step.ts";
import { need } from "../needs/need.ts";

// Covers: node/api/docker/ node/api/docker/objects/ node/api/docker/server/
// Covers: node/api/docker/services/ node/api/docker/system/ compose/swarm/ state/swarm/
// Covers: state/apply/swarm/ state/schemas/swarm/

/* Clients of the Docker API must get from orch what they get from a real Swarm. */

const pair = new Pair("docker");

beforeAll(async () => {
  need("prometheus");
  need("/usr/lib/python3/dist-packages/docker/client.py");
  await pair.start("manager");
}, 600_000);
afterEach(() => pair.compare(setup("remove_services")));
afterAll(() => pair.stop());

/** The lines of the steps in which orch differs from Swarm without a declared reason. */
async function surprises(...steps: readonly Step[]): Promise<string[]> {
  const lines: string[] = [];
  for (const step of steps) {
    const { verdict } = await pair.compare(step);
    if (verdict.kind === "unexpected") lines.push(step.script, ...verdict.notes);
  }
  return lines;
}

test("the Docker SDK for Python", async () => {
  expect(await surprises(works('/usr/bin/python3 "$FILES/sdk.py"'))).toEqual([]);
});

test("dockerode", async () => {
  expect(await surprises(works('node "$FILES/dockerode.ts"'))).toEqual([]);
});

test("Prometheus finds services, tasks and nodes, and scrapes them", async () => {
  const exporter = `--no-resolve-image --stop-signal SIGKILL --network metrics -l team=shop \\
    $IMAGE sh -c 'echo orders 7 >/www/metrics; exec httpd -f -p 9100 -h /www'`;
  const order = 'with_entries(select(.key | test("^job$|name$|slot$|publish_mode$")))';
  const found = await surprises(
    setup(`docker network create -d overlay metrics
      docker service create -d --name inner --replicas 2 --container-label a=b ${exporter}
      docker service create -d --name outer -p mode=host,target=9100,published=9100 ${exporter}
      replicas '2/2 1/1'; . "$FILES/prometheus.sh"
      eventually 'nodes services tasks' targets 'map(.scrapePool) | unique[]'`),
    works(`targets 'map(.discoveredLabels) | sort_by(${order})'`, known.MANAGER_PORT),
  );
  expect(found).toEqual([]);
  // Only with orch can a machine reach the overlay network. The machine m2 has no exporter.
  const { orch } = await pair.compare(
    setup(`eventually 0 targets 'map(select(.health == "unknown")) | length'
      targets '.[] | select(.health != "up") | .scrapeUrl'; kill $(cat prometheus.pid)`),
  );
  expect(orch).toMatchObject({ code: 0, stdout: "http://192.168.77.12:9100/metrics\n" });
});

const MODE = { Replicated: { Replicas: 0 } };

test.each([
  { Color: "red", TaskTemplate: { Size: [1], ContainerSpec: { Image: IMAGE, Shape: {} } } },
  {
    Labels: null,
    UpdateConfig: null,
    TaskTemplate: { ContainerSpec: { Image: IMAGE, Env: null } },
  },
  { Networks: [], TaskTemplate: { ContainerSpec: { Image: IMAGE, User: "", TTY: false } } },
  { tasktemplate: { CONTAINERSPEC: { image: IMAGE, env: ["A=1"] } } },
  { ID: "mine", Version: { Index: 7 }, TaskTemplate: { ContainerSpec: { Image: IMAGE } } },
])("what Docker ignores in a request is ignored: %j", async (fields) => {
  const body = JSON.stringify({ Name: "odd", Mode: MODE, ...fields });
  const step =
    works(`api '/services/create?color=red' -f -H content-type:application/json -d '${body}' >&2
    api /services/odd | jq .Spec`);
  expect(await surprises(step)).toEqual([]);
});
