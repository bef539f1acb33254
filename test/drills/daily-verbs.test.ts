import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { server } from "../fixtures/machine-image.ts";
import type { OrchFinished } from "../fixtures/orch-process.ts";
import { testMachines } from "../fixtures/test-machines.ts";

// Covers: cli/ cli/commands/ cli/commands/jobs/ cli/completion/ cli/watch/ cli/program/
// Covers: node/features/streams/ runtime/channel/ scheduler/batch/

/* The daily verbs of Compose, typed in a project's folder. Later tests use the earlier job. */

const machines = testMachines(2);
const [one, two] = [machines.at(1), machines.at(2)];

const SHOP = {
  services: {
    app: server(two, {
      ports: ["8080:80"],
      environment: { A: "file", B: "file" },
      secrets: ["key"],
      volumes: ["data:/data", "outside:/outside", "/cache"],
    }),
    db: server(one, { volumes: ["rows:/rows", "./files:/files"] }),
    backup: server(one, {
      command: "echo saved",
      restart: "no",
      "x-orch": { schedule: "@yearly" },
    }),
  },
  volumes: { data: null, rows: null, outside: { external: true } },
  secrets: { key: { file: "key" } },
};

function inShop(script: string, input = ""): Promise<OrchFinished> {
  return one.attempt(`cd shop\n${script}`, input);
}

const volumesOn = (number: number): Promise<string> =>
  machines.at(number).sh("docker volume ls -q | sed 's/_[0-9a-f]\\{16\\}$//' | sort | xargs");

beforeAll(async () => {
  await machines.start();
  await machines.form(2);
  await two.sh("docker volume create outside");
  await one.sh("mkdir -p shop/files; printf hush >shop/key");
  writeFileSync(join(one.folder, "shop/compose.yaml"), JSON.stringify(SHOP));
  await one.sh("cd shop; orch up; orch exec app sh -c 'echo kept >/data/file'");
});

test("a command has what its service has, and gives its whole output and its exit code", async () => {
  const script =
    "cat /data/file /run/secrets/key; echo $A $B $PWD $(id -u); wget -qO- db >&2; exit 7";
  expect(await inShop(`orch task run -e B=flag -w /tmp -u 0 app -- sh -c '${script}'`)).toEqual({
    code: 7,
    stdout: "kept\nhushfile flag /tmp 0\n",
    stderr: expect.stringContaining("shop.db on m1"),
  });
  const bytes = "head -c 3000000 /dev/urandom >in; orch task run app cat <in >out; cmp in out";
  expect(await inShop(bytes)).toMatchObject({ code: 0 });
  const wrong = await inShop("orch task run --entrypoint missing app");
  expect(wrong).toMatchObject({ code: 1, stderr: expect.stringContaining("did not start on m2") });
});

test("a command gets none of the traffic, Ctrl-C stops it, and nothing is left", async () => {
  const server80 = "echo up; exec httpd -f -p 80 -h /www";
  const child = one.spawn(`echo $$ >cli.pid; exec orch task run shop.app sh -c '${server80}'`, 60);
  await once(child.stdout, "data");
  const db = await machines.container("shop.db");
  for (let round = 0; round < 5; round++) {
    expect(await db.fetch("app")).toContain("shop.app on m2");
    expect(await machines.client.fetch(`${one.host}:8080`)).toContain("shop.app on m2");
  }
  const ended = once(child, "exit");
  await one.sh("kill -INT $(cat cli.pid)");
  expect((await ended)[0]).toBe(130);
  await expect.poll(() => one.sh("orch job ls -q")).toBe("shop");
  await expect.poll(() => two.sh("docker ps -aq | wc -l")).toBe("1");
  expect(await volumesOn(2)).toBe("outside shop.app.1 shop_data");
});

test("the shell completes a service's name, and a watched list shows its new task", async () => {
  const completed = await inShop("orch completion bash --candidates", "restart\nshop.d\n");
  expect(completed.stdout).toContain("shop.db");
  await one.daemon("watch", "orch ps shop.db --watch --json");
  await expect.poll(() => one.log("watch")).toContain("shop.db");
  await one.sh("orch restart --recreate shop.db");
  const [{ id }] = JSON.parse(await one.sh("orch ps shop.db --json"));
  await expect.poll(() => one.log("watch")).toContain(id);
  await one.end("watch", "TERM");
});

async function read(): Promise<string> {
  const script = "cat /note /run/secrets/key; wget -qO- db >/dev/null && echo ,db";
  return (await inShop(`orch exec app sh -c '${script}'`)).stdout;
}

test("a restart, and a stop with a start, keep the container's own files", async () => {
  await one.sh("cd shop; orch exec app sh -c 'echo mine >/note'; orch restart");
  expect(await read()).toBe("mine\nhush,db\n");
  await one.sh("orch restart shop.app.1");
  expect(await read()).toBe("mine\nhush,db\n");
  await one.sh("cd shop; orch stop --wait; orch start");
  await expect.poll(read).toBe("mine\nhush,db\n");
  await one.sh("cd shop; orch restart --recreate app");
  expect(await read()).toBe("hush,db\n");
});

test("a power cut keeps the container of a task that waits for its node", async () => {
  const slowly = { timeout: 120_000, interval: 1_000 };
  await one.sh("cd shop; orch exec app sh -c 'echo ours >/note'");
  await two.powerOff();
  await expect.poll(() => one.sh("orch ps --all shop.app"), slowly).toContain("lost");
  await two.boot();
  await expect.poll(read, slowly).toBe("ours\nhush,db\n");
}, 300_000);

test("a schedule runs on demand, and a command runs although its job is stopped", async () => {
  expect(await inShop("orch restart backup")).toMatchObject({ code: 1 });
  expect((await inShop("orch job trigger backup; orch logs -q backup")).stdout).toBe("saved\n");
  expect((await inShop("orch stop; orch task run app cat /data/file")).stdout).toBe("kept\n");
  expect((await one.attempt("orch logs app")).stderr).toContain("shop.app");
});

test("volumes are deleted only with consent, and only those of the job", async () => {
  expect((await inShop("orch volume rm -y shop_data")).stderr).toContain("in use by shop");
  const unasked = await inShop("orch down -v");
  expect(unasked).toMatchObject({ code: 64, stderr: expect.stringContaining("shop_data on m2") });
  expect(await one.sh("orch job ls -q")).toBe("shop");
  await one.sh("cd shop; orch down; orch volume rm --yes --anonymous");
  expect(await volumesOn(2)).toBe("outside shop_data");
  expect((await inShop("orch volume rm -y outside")).stderr).toContain("is external");
  expect(await inShop("orch up; orch down -v --yes; ls files")).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/Kept .*files on m1/),
  });
  expect([await volumesOn(1), await volumesOn(2)]).toEqual(["", "outside"]);
  expect((await inShop("orch up; orch exec app ls /data")).stdout).not.toContain("file");
});

test("a node that does not answer is named, and the other volumes are deleted", async () => {
  await two.powerOff();
  const down = await inShop("orch down -v --yes");
  expect(down).toMatchObject({ code: 1, stderr: expect.stringContaining("No answer from m2") });
  expect(await volumesOn(1)).toBe("");
});
