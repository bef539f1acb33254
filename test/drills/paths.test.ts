import { beforeAll, expect, test } from "vitest";
import type { TaskView } from "../../contract/tasks.ts";
import { server } from "../fixtures/machine-image.ts";
import type { OrchFinished } from "../fixtures/orch-process.ts";
import { testMachines } from "../fixtures/test-machines.ts";

// Covers: node/features/volumes/path node/api/submit/ scheduler/placement/ state/jobs/host-paths

/* Two machines whose folders differ. Each test continues with the cluster before it. */

const machines = testMachines(2);
const [one, two] = [machines.at(1), machines.at(2)];
const SLOW = { timeout: 60_000, interval: 500 } as const;
/** Each machine has a file system of its own here. */
const DISK = `${machines.client.folder}/disk`;

function run(job: string, services: object): Promise<OrchFinished> {
  const file = JSON.stringify({ services });
  return one.attempt(`orch run --timeout 60s --name ${job} -`, file);
}

function mounting(...volumes: readonly string[]): object {
  return server(null, { volumes });
}

async function nodesOf(job: string): Promise<readonly (string | null)[]> {
  const tasks = await one.get<readonly TaskView[]>(`/v1/tasks?job=${job}`);
  return tasks.filter(({ state }) => state === "running").map(({ nodeName }) => nodeName);
}

beforeAll(async () => {
  await machines.start();
  for (const machine of machines.all)
    await machine.sh(`mkdir -p ${DISK}; mount -t tmpfs tmpfs ${DISK}`);
  await machines.form(2);
}, 240_000);

test("services start where their folder is, without a warning", async () => {
  await one.sh(`mkdir ${DISK}/a ${DISK}/b`);
  await two.sh(`cd ${DISK}; mkdir a b; echo kept >a/file; echo kept >b/file`);
  const { code, stderr } = await run("found", {
    a: mounting(`${DISK}/a:/data`, "/proc:/host:ro"),
    b: mounting(`${DISK}/b:/data:ro`),
  });
  expect({ code, stderr }).toEqual({ code: 0, stderr: expect.not.stringContaining("Warning") });
  expect(await nodesOf("found")).toEqual(["m2", "m2"]);
  expect(await one.sh("orch exec found.a cat /data/file")).toBe("kept");
}, 120_000);

test("a reader of a new folder runs with the service that writes below it", async () => {
  const services = {
    copier: mounting(`${DISK}/new:/all:ro`),
    writer: mounting(`${DISK}/new/one:/data`),
  };
  expect(await run("nested", services)).toMatchObject({ code: 0 });
  expect(await one.sh("orch exec nested.copier ls /all")).toBe("one");
}, 120_000);

test("two copies of a folder, and a file without :ro, get a warning", async () => {
  for (const machine of machines.all) await machine.sh(`mkdir ${DISK}/c; hostname >${DISK}/c/file`);
  await one.sh("echo port=80 >app.ini");
  const services = { c: mounting(`${DISK}/c:/data`), app: mounting("./app.ini:/app.ini") };
  const { stderr } = await one.attempt("orch plan --name two -", JSON.stringify({ services }));
  expect(stderr).toContain(`${DISK}/c has files on m1 and m2`);
  expect(stderr).toContain("./app.ini is mounted without `:ro`");
}, 120_000);

test("a change of labels and a drain name the anonymous volume that stays behind", async () => {
  await two.sh(`echo 'FROM orch-test/machine:1
    VOLUME /cache' | docker build -q -t cache:1 -`);
  await two.sh(`docker save -o ${machines.client.folder}/cache.tar cache:1`);
  await one.sh(`docker load -i ${machines.client.folder}/cache.tar; orch node label m1 old=yes`);
  const deploy = { placement: { constraints: ["node.labels.old != yes"] } };
  const freed = { "x-orch": { data: { copies: 0 } } };
  await run("cache", { cache: server(null, { image: "cache:1", deploy, ...freed }) });
  const warning = "cache.cache.1 moves without its anonymous volume at /cache";
  await one.sh("orch exec cache.cache sh -c 'echo kept >/cache/file'; orch node label m1 old-");
  expect((await one.attempt("orch node label m2 old=yes")).stderr).toContain(warning);
  await expect.poll(() => nodesOf("cache"), SLOW).toEqual(["m1"]);
  expect((await one.attempt("orch node drain m1 --no-wait --json")).stderr).toContain(warning);
  await one.sh("orch node undrain m1");
}, 180_000);

test("an anonymous volume that a task has left is listed, and can be recovered", async () => {
  await one.sh("orch node label m2 old-");
  await run("cache", { cache: server(null, { image: "cache:1" }) });
  expect(await one.sh("orch volume ls")).toMatch(/cache\.cache.* m2 .*aside/);
  await one.sh("orch volume recover cache.cache --from m2 --yes");
  expect(await one.sh("orch exec cache.cache cat /cache/file")).toBe("kept");
  const { stdout, stderr } = await one.attempt("orch node drain m2 --timeout 10s");
  expect(stdout + stderr).toContain("tied to m2 by an anonymous volume");
  await one.sh("orch node undrain m2; orch volume prune cache.cache --yes");
  await expect.poll(() => two.sh("docker volume ls -q | grep -c ^cache"), SLOW).toBe("1");
  expect(await one.sh("orch exec cache.cache cat /cache/file")).toBe("kept");
}, 180_000);

test("replicas share a volume behind a range of ports, and a loopback port stays", async () => {
  const httpd = { command: "httpd -f -p 80 -h /up", scale: 2, volumes: ["up:/up"] };
  const services = {
    web: server(null, { ...httpd, ports: ["8100-8101:80"] }),
    local: server(null, { ports: ["127.0.0.1:8300:80"] }),
  };
  await two.sh("orch run --name same -", JSON.stringify({ services, volumes: { up: {} } }));
  await one.sh("orch exec same.web.2 sh -c 'echo upload >/up/file'");
  for (const port of [8100, 8101])
    await expect
      .poll(() => machines.client.sh(`curl -sf '${one.host}:${port}/file?[1-10]' | uniq -c`), SLOW)
      .toMatch(/^ *10 upload$/);
  const { stdout, stderr } = await one.attempt("orch node drain m2 --timeout 10s");
  expect(stdout + stderr).toContain("tied to m2 by a loopback port");
  expect(await two.fetch("127.0.0.1:8300")).toContain("same.local");
  await one.sh("orch node undrain m2");
}, 180_000);

test("a service whose node was cut off before the first start runs when it is back", async () => {
  two.cut();
  const db = server(two, { volumes: ["data:/data"] });
  await one.put("late", { services: { db }, volumes: { data: {} } });
  await expect.poll(() => one.sh("orch ps late"), SLOW).toContain("is on m2, which is down");
  two.heal();
  await expect.poll(() => nodesOf("late"), SLOW).toEqual(["m2"]);
}, 180_000);

test("a volume that was removed is shown as missing, and its service waits", async () => {
  await one.sh("orch stop late --yes");
  await two.sh("docker rm -f $(docker ps -aq -f label=orch.slot=late.db.1)");
  await two.sh("docker volume rm late_data");
  await one.attempt("orch start late --timeout 5s");
  await expect.poll(() => one.sh("orch ps late"), SLOW).toContain("late_data is no longer on m2");
  expect(await one.sh("orch volume ls")).toMatch(/late_data +1 +m2 +missing/);
}, 180_000);
