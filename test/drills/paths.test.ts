import { beforeAll, expect, test } from "vitest";
import type { TaskView } from "../../contract/tasks.ts";
import { server } from "../fixtures/machine-image.ts";
import type { OrchFinished } from "../fixtures/orch-process.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { need } from "../needs/need.ts";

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

/** The client is a cluster of one for the remaining tests, with small disks of its own. */
const small = machines.client;
const SPOILS = "IMAGE=redis orch run";
const UNDO = "orch rollback absolute --with-data";

/** Deploys a file whose images `busybox` and `redis` are in the engine, and asks no registry. */
async function deployFile(job: string, service: string, file: string): Promise<void> {
  const override = JSON.stringify({ services: { [service]: { pull_policy: "never" } } });
  await small.sh(
    `mkdir ${job}; cd ${job}; cat >compose.yaml; echo '${override}' >compose.override.yaml
    orch run`,
    file,
  );
}

async function outcome(script: string): Promise<{ code: number | null; text: string }> {
  const { code, stdout, stderr } = await small.attempt(script);
  return { code, text: stdout + stderr };
}

function saying(code: number, words: RegExp): object {
  return { code, text: expect.stringMatching(words) };
}

test("a backup and an undo have the absolute path", async () => {
  need("restic", "rsync");
  await small.sh(`mkdir docker; mount -t tmpfs -o size=200m tmpfs docker
    mount -t tmpfs -o size=50m tmpfs /srv`);
  await small.startEngine();
  for (const image of ["busybox", "redis"])
    await small.sh(`docker import -c 'ENV NAME=${image}' image.tar ${image}`);
  await small.startNode("init");
  const file = `
services:
  app:
    image: \${IMAGE:-busybox}
    init: true
    restart: always
    volumes: ["/srv/db:/db", "files:/files"]
    command: sh -c '[ \${IMAGE:-busybox} != redis ] || echo spoilt | tee /db/f /files/f; sleep 1d'
volumes:
  files:`;
  await deployFile("absolute", "app", file);
  await small.sh(`orch exec absolute.app sh -c 'echo good | tee /db/f /files/f'; echo secret >word
    orch backup add far $HOME/far --password-file word --every never`);
  // The node has to measure the path first.
  await expect.poll(() => outcome("orch backup run"), SLOW).toMatchObject({ code: 0 });
  expect(await outcome("orch backup verify")).toEqual(saying(0, /Proven/));
  expect(await outcome("orch backup ls")).toEqual(saying(0, / 2\/2 /));
  expect(await outcome(`cd absolute; ${SPOILS}`)).toMatchObject({ code: 0 });
  const read = (): Promise<string> => small.sh("orch exec absolute.app cat /db/f /files/f");
  expect(await read()).toBe("spoilt\nspoilt");
  expect((await outcome(UNDO)).code).not.toBe(0);
  expect(await outcome(`${UNDO} --yes`)).toEqual(saying(0, /It replaces \/srv\/db on m0/));
  expect(await read()).toBe("good\ngood");
}, 300_000);

test("a release saves the rest of its data if one volume cannot be captured", async () => {
  const inner = "docker/volumes/absolute_files/_data/inner";
  await small.sh(`mkdir ${inner}; mount -t tmpfs tmpfs ${inner}`);
  expect(await outcome(`cd absolute; ${SPOILS}`)).toEqual(
    saying(0, /before this update, except absolute_files/),
  );
  expect(await outcome(`${UNDO} --yes`)).toEqual(saying(1, /would not return/));
  expect(await outcome(`${UNDO} --yes --partial`)).toMatchObject({ code: 0 });
  expect(await small.sh("orch exec absolute.app cat /db/f /files/f")).toBe("good\nspoilt");
}, 180_000);

test("a release without room for its snapshot is refused, and nothing stops", async () => {
  const file = `
services:
  db:
    image: \${IMAGE:-busybox}
    init: true
    restart: always
    volumes: ["data:/d"]
    command: sh -c '[ \${IMAGE:-busybox} != redis ] || echo spoilt > /d/f; sleep 1d'
volumes:
  data:`;
  await deployFile("no-room", "db", file);
  await small.sh(
    "orch exec no-room.db sh -c 'head -c 110000000 /dev/urandom >/d/big; echo good >/d/f'",
  );
  const observe = (): Promise<string> =>
    small.sh("docker ps -q -f label=orch.slot=no-room.db.1; orch exec no-room.db cat /d/f");
  const before = await observe();
  expect(await outcome(`cd no-room; ${SPOILS}`)).toEqual(saying(1, /no room.*--no-snapshot/s));
  expect(await observe()).toBe(before);
  expect(await outcome(`cd no-room; ${SPOILS} --no-snapshot`)).toMatchObject({ code: 0 });
  expect(await observe()).toMatch(/\nspoilt$/);
}, 180_000);
