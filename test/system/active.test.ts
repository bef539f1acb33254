import { beforeAll, expect, test } from "vitest";
import type { Condition } from "../../contract/conditions.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { present } from "../../lib/assert.ts";
import { server, serverOnEach } from "../fixtures/machine-image.ts";
import type { Container } from "../fixtures/machines.ts";
import { testMachines } from "../fixtures/test-machines.ts";

/* The active check in real containers. Later tests go on from earlier ones. */

const machines = testMachines(2);
const [one, two, client] = [machines.at(1), machines.at(2), machines.client];
const PATIENT = { timeout: 60_000, interval: 200 };
let [first, second, app]: (Container | undefined)[] = [];

const run = (container: Container | undefined, script: string): Promise<string> =>
  present(container, "it runs").sh(script);
const tasks = (): Promise<TaskView[]> => one.get("/v1/tasks?job=shop&service=db");
const activeNodes = async (): Promise<unknown> =>
  (await tasks()).flatMap(({ active, nodeName }) => (active === true ? nodeName : []));
const problems = async (): Promise<unknown> =>
  (await one.get<Condition[]>("/v1/conditions")).map(({ code, severity }) => [code, severity]);

/** Waits until the name and the port of each node lead only to this machine. */
async function expectServedBy(name: string): Promise<void> {
  const callers = [app, first, second].map((each) => () => present(each, "it runs").fetch("db"));
  const visitors = [one, two].map((machine) => () => client.fetch(`${machine.host}:8080`));
  const ask = async (): Promise<unknown> => {
    const calls = [...callers, ...visitors].flatMap((call) => [call(), call(), call()]);
    const answers = await Promise.all(calls.map((call) => call.catch(String)));
    return [...new Set(answers.map((answer) => answer.replace(/ to .*/, "")))];
  };
  await expect.poll(ask, PATIENT).toEqual([`shop.db on ${name}`]);
}

beforeAll(async () => {
  await machines.start();
  await machines.form(2);
  const active = {
    test: "test -e /tmp/hangs && exec sleep 600; test -e /tmp/primary",
    interval: "500ms",
  };
  const db = serverOnEach(2, 9000, {
    command: ["sh", "-c", "nc -ll -p 7 -e cat & exec httpd -f -p 0.0.0.0:80 -h /www"],
    hostname: "db-{{.Node.Hostname}}",
    ports: ["8080:80"],
    "x-orch": { active },
  });
  await one.put("shop", { services: { db, app: server(two) } });
  [first, second] = await machines.containers("shop.db", 2);
  app = await machines.container("shop.app");
});

test("without an active task, only the names of the tasks lead anywhere", async () => {
  for (const { name } of [one, two])
    await expect.poll(() => app?.fetch(`db-${name}`), PATIENT).toContain(`shop.db on ${name}`);
  await expect(app?.fetch("db")).rejects.toThrow("refused");
  await expect.poll(problems, PATIENT).toContainEqual(["none-active", "critical"]);
});

test("the name and the published port lead to the task that passes", async () => {
  await run(first, "touch /tmp/primary");
  await expectServedBy("m1");
  expect(await activeNodes()).toEqual(["m1"]);
  expect(await one.sh("orch ps shop.db")).toMatch(/running \(active\) +m1/);
});

test("a switch resets the connections through the name, and restarts nothing", async () => {
  for (const name of ["db", "db-m1"]) {
    const talk = `while echo ping; do sleep 0.2; done | nc ${name} 7 >/tmp/${name}; touch /tmp/${name}.ended`;
    await run(app, `(set +e; ${talk}) >/dev/null 2>&1 </dev/null &`);
    await expect.poll(() => run(app, `cat /tmp/${name}`), PATIENT).toContain("ping");
  }
  await run(first, "rm /tmp/primary");
  await run(second, "touch /tmp/primary");
  await expectServedBy("m2");
  await expect.poll(() => run(app, "ls /tmp"), PATIENT).toContain("db.ended");
  const lines = async (): Promise<number> => Number(await run(app, "wc -l </tmp/db-m1"));
  await expect.poll(lines, PATIENT).toBeGreaterThan((await lines()) + 3);
  expect((await tasks()).map(({ attempts }) => attempts)).toEqual([1, 1]);
});

test("the active task is found again after orch was killed on its node", async () => {
  await two.end("node", "KILL");
  await two.startNode("start");
  await expect.poll(activeNodes, PATIENT).toEqual(["m2"]);
  await expectServedBy("m2");
});

test("a check that hangs has failed, and is killed", async () => {
  await run(second, "touch /tmp/hangs");
  await expect.poll(activeNodes, PATIENT).toEqual([]);
  await run(second, "rm /tmp/hangs");
  await expect.poll(activeNodes, PATIENT).toEqual(["m2"]);
  expect(await two.docker(`top ${second?.id}`)).not.toMatch(/\d sleep 600/);
});
