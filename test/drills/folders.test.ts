import { afterAll, beforeAll, expect, test } from "vitest";
import { IMAGE } from "../fixtures/machine-image.ts";
import { Laptop } from "../fixtures/sshd.ts";
import { testMachines } from "../fixtures/test-machines.ts";

// Covers: cli/folders/ cli/artifacts/ cli/ssh/ compose/export/ runtime/folder-archive
// Covers: node/features/artifacts/edits/

/* A user on a machine without a node deploys relative folders through ssh. */

const machines = testMachines(2);
const [one, two] = [machines.at(1), machines.at(2)];
const WAIT = { timeout: 60_000, interval: 250 };
const HOME = "/var/lib/orch-data/shop";
const QUICK = { update_config: { monitor: "1s", parallelism: 0 } };
const SLEEPER = {
  image: IMAGE,
  command: "sleep 900",
  network_mode: "none",
  stop_signal: "SIGKILL",
};
const SERVICES = {
  web: {
    ...SLEEPER,
    volumes: ["./site:/site:ro", "./site/large:/large:ro", "./plugins:/plugins:ro"],
    deploy: { ...QUICK, mode: "global" },
  },
  db: {
    ...SLEEPER,
    volumes: ["./data:/data", "./app.conf:/app.conf"],
    deploy: { ...QUICK, placement: { constraints: ["node.hostname==m2"] } },
  },
  process: {
    command: ["sh", "-c", "cat $$ORCH_FILES/site/link; exec sleep 900"],
    user: "65534",
    volumes: ["./site:/site:ro"],
    deploy: QUICK,
  },
};
let laptop: Laptop;
let host: string;

beforeAll(async () => {
  laptop = new Laptop();
  await machines.start();
  // The machines share all other files, with each other and with the real machine.
  for (const machine of machines.all) await machine.sh("mount -t tmpfs tmpfs /var/lib");
  await machines.form(2);
  host = `ssh://${(await laptop.startSshd({ machine: one })).address()}${one.folder}/orch`;
  const script = `mkdir /run/shop; cd /run/shop; cat >compose.yaml; mkdir site data
    head -c 3000000 /dev/urandom >site/large; echo one >site/page; ln -s page site/link
    echo key >site/key; chown 1234:5678 site/key; chmod 640 site/key; echo mine >data/file
    echo green >app.conf; echo schema >data/tracked; git init -q; git add data/tracked
    echo file >.gitignore`;
  await machines.client.sh(script, JSON.stringify({ name: "shop", services: SERVICES }));
});

afterAll(() => laptop.stop());

/** The project is in the laptop's own /run, which no node sees. */
function onLaptop(script: string, folder = "/run/shop"): Promise<string> {
  return machines.client.sh(
    `${laptop.exports}export ORCH_HOST=${host}; cd ${folder}; { ${script}; } 2>&1`,
  );
}

async function pages(): Promise<readonly string[]> {
  const containers = await machines.containers("shop.web", 2);
  return Promise.all(containers.map((each) => each.sh("cat /site/link").catch(() => "")));
}

test("a plan sends nothing, and a run brings the folder to every node", async () => {
  expect(await onLaptop("orch plan || true")).toContain(`will live in ${HOME}/data`);
  expect(await one.sh("ls orch/artifacts/blobs 2>/dev/null || true")).toBe("");
  const said = await onLaptop("orch run --timeout 60s");
  expect(said).toContain(`./data will live in ${HOME}/data on node m2.`);
  expect(said).toContain("left out, because git ignores them: file.");
  expect(await two.sh("stat -c %a /var/lib/orch-data")).toBe("700");
  expect(await pages()).toEqual(["one", "one"]);
  const [web] = await machines.containers("shop.web", 2);
  expect(said).toContain("./plugins does not exist");
  expect(await web?.sh("ls -A /plugins && echo empty")).toBe("empty");
  const look = "stat -c '%u:%g %a' /site/key; wc -c </large; touch /site/new 2>&1 || true";
  expect(await web?.sh(look)).toMatch(/^1234:5678 640\n3000000\n.*Read-only/);
  await expect.poll(() => onLaptop("orch logs shop.process"), WAIT).toContain("one");
  await (await machines.container("shop.db")).sh("cat /app.conf >/data/row; echo blue >>/app.conf");
  expect(await two.sh(`cat ${HOME}/data/*`)).toBe("green\nschema");
}, 120_000);

test("another checkout, the export and a checkout on a node keep all paths", async () => {
  const again = await onLaptop("cp -a . ../other; cd ../other; touch site/page; orch run");
  expect(again).toContain("has not changed");
  expect(again).not.toContain("sends");
  expect(await onLaptop("orch job export shop | orch run -")).toContain("has not changed");
  await onLaptop(`cp -a . ${one.folder}/shop`);
  const planned = await one.sh("cd shop; orch plan 2>&1 || true");
  expect(planned).toContain(`./data lives in ${HOME}/data on node m2`);
  expect(planned.replace("services.web.volumes: ./plugins does not", "")).not.toMatch(
    /volumes|folders/,
  );
  expect(await onLaptop("orch cluster backup /run/backup --plain")).toContain(
    "large folders of shop",
  );
}, 120_000);

test("edits of data arrive, unless a task has changed the same file", async () => {
  const read = (): Promise<string> =>
    onLaptop("orch exec shop.db sh -c 'cat /app.conf /data/*'").catch(String);
  await onLaptop("orch run");
  const refused = await onLaptop(
    "echo red >app.conf; echo other >data/tracked; orch run || echo no",
  );
  expect(refused).toMatch(/own version of app\.conf.*--overwrite.*no$/s);
  expect(await read()).toBe("green\nblue\ngreen\nschema");
  const kept = await onLaptop("echo added >data/new; orch run --overwrite --timeout 60s");
  expect(kept).toContain(".orch-sent/replaced/shop");
  expect(await read()).toBe("red\nadded\ngreen\nother");
  await onLaptop("rm data/new; orch run --timeout 60s");
  expect(await read()).toBe("red\ngreen\nother");
  await onLaptop("orch rollback shop");
  await expect.poll(read, WAIT).toBe("red\nadded\ngreen\nother");
  await onLaptop("orch down; echo last >data/tracked; orch run --timeout 60s");
  expect(await read()).toBe("red\ngreen\nlast");
}, 240_000);

test("a path that a node has without a record is reported", async () => {
  await two.sh("mkdir -p /var/lib/orch-data/copy/data");
  expect(await onLaptop("orch plan --name copy || true")).toContain("data exists already on m2");
});

test("a task that waits for a lost first content starts after the next run", async () => {
  const home = "/var/lib/orch-data/late";
  const file = JSON.stringify({ name: "late", services: { db: SERVICES.db } });
  await machines.client.sh("cp -a /run/shop /run/late; cat >/run/late/compose.yaml", file);
  // A file in the place of the home keeps the node from unpacking.
  await two.sh(`mkdir -p /var/lib/orch-data; touch ${home}`);
  await onLaptop("echo first | tee app.conf >data/tracked; orch run -d", "/run/late");
  const keys = (await onLaptop("orch job export late")).match(/(?<=content: \W?sha256:)\w+/g) ?? [];
  expect(keys).toHaveLength(2);
  for (const machine of machines.all)
    await machine.sh(`cd orch/artifacts/blobs; rm -f ${keys.join(" ")}`);
  await two.sh(`rm ${home}`);
  await expect.poll(() => onLaptop("orch ps late"), WAIT).toContain("Cannot get");
  await onLaptop("echo second >data/tracked; orch run --timeout 60s", "/run/late");
  expect(await two.sh(`cd ${home}; cat app.conf data/tracked`)).toBe("first\nsecond");
  await onLaptop("orch job rm --force late");
}, 120_000);

test("an edit is an update that can be rolled back, and unused folders are deleted", async () => {
  expect(await onLaptop("echo two >site/page; orch plan || true")).toContain(
    "x-orch.folders.0.content",
  );
  await onLaptop("orch run --timeout 60s");
  expect(await pages()).toEqual(["two", "two"]);
  await onLaptop("orch rollback shop");
  await expect.poll(pages, WAIT).toEqual(["one", "one"]);
  await two.powerOff();
  await two.powerOn();
  await two.sh("mount -t tmpfs tmpfs /var/lib; rm -r orch/runtime/folders/*");
  await two.startEngine();
  await two.startNode("start");
  await expect.poll(pages, WAIT).toEqual(["one", "one"]);
  await expect.poll(() => one.sh("ls orch/runtime/folders | wc -l"), WAIT).toBe("3");
}, 240_000);

test("a folder above the limit is refused", async () => {
  const said = await onLaptop("truncate -s 3G site/disk; orch run || echo failed");
  expect(said).toMatch(
    /\.\/site cannot travel to the nodes, because it has more than 2 GiB.*failed/s,
  );
});
