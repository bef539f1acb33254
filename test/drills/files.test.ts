import { once } from "node:events";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { LocalView } from "../../contract/local.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { IMAGE } from "../fixtures/machine-image.ts";
import type { OrchFinished } from "../fixtures/orch-process.ts";
import { Laptop } from "../fixtures/sshd.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { need } from "../needs/need.ts";

// Covers: node/features/files/ runtime/data/merge runtime/data/open-files
// Covers: cli/commands/volumes/files cli/commands/jobs/cp
// Covers: runtime/data/survey runtime/data/sockets state/data/gaps

/* m1 manages, m2 has the data, and the user talks to m3. The tests run in order. */

const machines = testMachines(3);
const [manager, owner, user] = [machines.at(1), machines.at(2), machines.at(3)];
const [SLOW, SOON] = [{ timeout: 240_000 }, { timeout: 60_000, interval: 250 }];
const REPOSITORY = `${machines.client.folder}/repository`;
const SCRATCHES = "find /var/lib ~ -name 'files-*' -prune 2>/dev/null || true";
const WEB = {
  image: IMAGE,
  pull_policy: "never",
  command: "sleep 3600",
  network_mode: "none",
  stop_signal: "SIGKILL",
  volumes: ["data:/data", "./uploads:/www/uploads", "/one", "/two", "./motd:/data/motd:ro"],
  deploy: {
    update_config: { monitor: "1s" },
    placement: { constraints: ["node.labels.web == yes"] },
  },
  "x-orch": { workers: true },
};
const writeBoth = (text: string) => `orch exec app.app sh -c 'echo ${text} | tee /db/f >/files/f'`;
let firstTask: string | undefined;
let laptop: Laptop;
let host: string;

function onLaptop(script: string, input = ""): Promise<string> {
  return machines.client.sh(`${laptop.exports}export ORCH_HOST=${host}; ${script}`, input);
}

function inTask(script: string): Promise<string> {
  return user.sh("orch exec blog.web sh -e", script);
}

function restore(words: string): Promise<OrchFinished> {
  return user.attempt(`orch volume restore ${words}`);
}

async function runningTask(): Promise<string | undefined> {
  const tasks = await manager.get<readonly TaskView[]>("/v1/tasks?job=blog");
  return tasks.find(({ state }) => state === "running")?.id;
}

/** Starts a restore at a terminal. The function that it returns answers, and gives the output. */
async function atQuestion(
  words: string,
  machine = user,
): Promise<(answer: string) => Promise<string>> {
  const command = `echo \\$\\$ >cli.pid; exec orch volume restore ${words}`;
  const child = machine.spawn(`script -qec "${command}" /dev/null || echo "exit $?"`, 200);
  const [seen, ended] = [{ text: "" }, once(child, "close")];
  child.stdout.on("data", (chunk: Buffer) => (seen.text += chunk.toString()));
  await expect.poll(() => seen.text, SOON).toContain("Restore? [y/N]");
  return async (answer) => {
    child.stdin.write(`${answer}\n`);
    await ended;
    return seen.text;
  };
}

beforeAll(async () => {
  need("restic", "rsync", "setpriv", "script");
  laptop = new Laptop();
  await machines.start("echo www-data:x:33:34::/:/bin/sh >etc/passwd");
  for (const machine of machines.all) await machine.sh("mount -t tmpfs tmpfs /var/lib");
  await machines.form(3);
  const file = JSON.stringify({ name: "blog", services: { web: WEB }, volumes: { data: {} } });
  const script = `mkdir /run/blog; cd /run/blog; cat >compose.yaml; echo hello >motd
    orch node label m2 web=yes; orch run`;
  host = `ssh://${(await laptop.startSshd({ machine: user })).address()}${user.folder}/orch`;
  await onLaptop(script, file);
  await inTask(`mkdir /www/uploads/2026; ln -s /etc /www/uploads/2026/out
    for file in /data/a /www/uploads/2026/logo /one/a /two/a; do echo first >$file; done
    chown -hR 33:34 /www/uploads`);
  firstTask = await runningTask();
}, SLOW.timeout);

afterAll(() => laptop.stop());

test("without a backup target, a file returns from the job's snapshot", SLOW, async () => {
  expect((await restore("blog_data --path a --yes")).stderr).toContain("No backup or snapshot");
  await user.sh("orch snapshot create blog");
  await inTask("echo second >/data/a");
  const unasked = await restore("blog_data --path a");
  expect(unasked).toMatchObject({
    code: 64,
    stderr: expect.stringMatching(/replace +a\n[^]*--yes/),
  });
  expect(await inTask("cat /data/a")).toBe("second");
  const said = await (await atQuestion("blog_data --path /data/a"))("y");
  expect(said).toMatch(/set aside on m2, in \/.*replaced-[^]*Restored 1 file/);
  expect(await inTask("cat /data/a")).toBe("first");
  await user.sh(`${/back: (orch .*?)\r?\n/.exec(said)?.[1]} --yes`);
  expect(await inTask("cat /data/a")).toBe("second");
});

test(
  "files of a backup are listed, downloaded and restored while the task runs",
  SLOW,
  async () => {
    await user.sh(`echo hush >password
    orch backup add far ${REPOSITORY} --password-file password --every never; orch backup run`);
    await inTask("rm -r /www/uploads/2026; echo lost >/two/a; echo lost >/data/a");
    const listed = await user.sh("orch backup files blog:./uploads 2026");
    expect(listed).toMatch(/^file +33:34 +6 B +20\S+ +logo\nlink .* out$/m);
    await onLaptop("orch volume restore blog:./uploads --path 2026 --to old");
    expect(await onLaptop("cat old/2026/logo; readlink old/2026/out; ls -A old")).toBe(
      "first\n/etc\n2026",
    );
    expect(
      (await restore(`blog:./uploads --path 2026 --to ${machines.client.folder}/old`)).stderr,
    ).toContain("exists already");
    await user.sh(`orch volume restore blog:./uploads --path /www/uploads/2026/logo --yes
    orch volume restore blog.web --path /two/a --yes`);
    await owner.sh("orch volume restore blog_data --path . --yes");
    expect(await inTask("cat /two/a /data/a; cd /www/uploads; stat -c '%u:%g' 2026 2026/*")).toBe(
      "first\nsecond\n33:34\n33:34",
    );
    expect(await runningTask()).toBe(firstTask);
  },
);

test("a file that the task has open or mounted is refused", SLOW, async () => {
  await inTask("echo third >/data/a; sleep 600 </data/a >/dev/null 2>&1 & echo $! >/tmp/pid");
  await owner.sh("touch $(docker volume inspect -f '{{.Mountpoint}}' blog_data)/motd");
  expect(await restore("blog_data --path . --yes")).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/in use: a \(open in sleep, pid \d+\) and motd \(mounted in /),
  });
  await inTask("kill $(cat /tmp/pid)");
});

test(
  "a killed command or node leaves the file as it was, and no scratch folder",
  SLOW,
  async () => {
    const first = await atQuestion("blog_data --path a");
    expect(await owner.sh(SCRATCHES)).not.toBe("");
    await user.sh("kill -9 $(cat cli.pid)");
    await first("");
    await expect.poll(() => owner.sh(SCRATCHES), SOON).toBe("");
    const second = await atQuestion("blog_data --path a");
    await owner.end("node", "KILL");
    expect(await second("y")).toMatch(/Error: [^]*exit [1-9]/);
    await owner.startNode("start");
    await expect.poll(() => owner.sh(SCRATCHES), SOON).toBe("");
    await expect.poll(() => inTask("cat /data/a"), SOON).toBe("third");
  },
);

test("a copy out and in again warns of its owner, which flags set or keep", SLOW, async () => {
  const stat = "stat -c %u:%g /www/uploads/2026/logo";
  const back = "logo blog.web:/www/uploads/2026";
  await user.sh("orch cp blog.web:/www/uploads/2026/logo .");
  expect((await user.attempt(`orch cp ${back}`)).stderr).toContain("with --chown 33:34");
  expect(await inTask(stat)).toBe("0:0");
  await user.sh(`orch cp --chown www-data ${back}`);
  expect(await inTask(stat)).toBe("33:34");
  await user.sh("orch cp -a blog.web:/www/uploads/2026/logo .");
  expect(await user.attempt(`orch cp ${back}`)).toMatchObject({ code: 0, stderr: "" });
  expect(await inTask(stat)).toBe("33:34");
  await user.sh(`orch cp --chown 7:8 ${back}`);
  expect(await inTask(stat)).toBe("7:8");
  expect((await user.attempt(`orch cp --chown nobody ${back}`)).stderr).toContain('no "nobody"');
});

test("a move during the question makes the restore fail", SLOW, async () => {
  const answer = await atQuestion("blog_data --path a");
  await user.sh("orch node label m3 web=yes; orch volume move blog_data m3");
  expect(await answer("y")).toMatch(/because it has moved meanwhile[^]*exit 1/);
  expect(await inTask("cat /data/a")).toBe("third");
});

test("replaced files are listed and readable after a move, until a prune", SLOW, async () => {
  const listed = await user.sh("orch volume ls");
  const ids = listed.matchAll(/^blog_data +1 +m2 +ready +replaced files .* (replaced-\S+)$/gm);
  // The refused and the broken restores have set nothing aside.
  const [last, ...older] = Array.from(ids, ([, id]) => id);
  expect(older).toHaveLength(2);
  const fetch = `blog_data --path a --snapshot ${last} --to replaced`;
  expect(await user.sh(`cat $(orch volume restore ${fetch}); rm -r replaced`)).toBe("lost");
  const folders = SCRATCHES.replace("files-", "replaced-");
  expect(await owner.sh(folders)).toContain(last);
  await user.sh("orch volume prune --yes");
  expect(await owner.sh(folders)).toBe("");
  expect((await restore(fetch)).stderr).toContain("No node keeps");
});

test("a worker's volume gets a backup's files only through --to", SLOW, async () => {
  await manager.sh("orch node demote --force m3");
  const refused = await manager.attempt("orch volume restore blog_data --path a --yes");
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringMatching(/is a worker[^]*--to/) });
  expect(await manager.sh("cat $(orch volume restore blog_data --path a --to .)")).toBe("second");
  const script = `id=$(orch snapshot create blog --quiet); orch exec blog.web rm /data/a
    orch volume restore blog_data --path a --snapshot $id --yes; orch exec blog.web cat /data/a`;
  expect(await manager.sh(script)).toBe("third");
});

test("an absolute path is saved, and nothing is complete without one", SLOW, async () => {
  const deploy = { ...WEB.deploy, placement: { constraints: ["node.hostname == m1"] } };
  const run = (...paths: readonly string[]) => {
    const app = { ...WEB, deploy, volumes: ["files:/files", "/var/lib/db:/db", ...paths] };
    const file = { name: "app", services: { app }, volumes: { files: {} } };
    return manager.sh("cat >app.yaml; orch run app.yaml", JSON.stringify(file));
  };
  const said = (line: string) => manager.sh(`exec 2>&1; ${line} && echo exit 0 || echo exit $?`);
  const read = () => manager.sh("orch exec app.app cat /db/f /files/f");
  await run();
  await manager.sh(`${writeBoth("good")}; echo hush >password
    orch backup add own ${REPOSITORY}-own --password-file password --every never`);
  await expect.poll(() => said("orch backup run own"), SOON).toMatch(/Saved .*\/db[^]*exit 0$/);
  await manager.sh(`orch snapshot create app; ${writeBoth("spoilt")}`);
  expect(await said("orch backup verify own --job app")).toMatch(/Proven: app[^\n]*\nexit 0$/);
  expect(await read()).toBe("spoilt\nspoilt");
  expect(await said("orch snapshot restore app")).toMatch(/replaces \/var\/lib\/db on m1[^]*64$/);
  await manager.sh("orch snapshot restore app --yes");
  expect(await read()).toBe("good\ngood");

  await manager.sh("mkdir -p /var/lib/disks/one; mount -t tmpfs tmpfs /var/lib/disks/one");
  await run("/var/lib/disks:/disks");
  await expect.poll(() => said("orch status"), SOON).toContain("contains the mount point");
  for (const line of ["backup run own", "backup verify own --job app", "snapshot create app"])
    expect(await said(`orch ${line}`)).toMatch(/lacks \S*\/var\/lib\/disks[^]*exit 1$/);
  await manager.sh(writeBoth("later"));
  expect(await said("orch snapshot restore app --yes")).toMatch(/--partial[^]*exit 1$/);
  expect(await read()).toBe("later\nlater");
  await manager.sh("orch snapshot restore app --yes --partial");
  expect(await read()).toBe("good\ngood");

  await manager.sh(`mkdir /var/lib/sockets; cd /var/lib/sockets
    ${process.execPath} -e 'net.createServer().listen("db", () => process.reallyExit(0))'`);
  await run("/var/lib/sockets:/sockets:ro");
  expect(await said("orch job clone app copy --allow outbound")).toMatch(
    /reach the socket[^]*[1-9]$/,
  );
  await manager.sh("orch down -v -y copy; orch down -v -y app; orch backup rm own");
});

test("a repository with spoilt data gives an error, and no file", SLOW, async () => {
  await manager.sh(`rm a; shred -fx -n1 ${REPOSITORY}/data/*/*`);
  const { code, stderr } = await manager.attempt("orch volume restore blog_data --path a --to .");
  expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining("are damaged") });
  expect(await manager.sh("ls -A")).not.toMatch(/^(?:a|\.orch-restore.*)$/m);
});

test("a manager that is killed during the question changes nothing", SLOW, async () => {
  const id = await manager.sh("orch snapshot ls blog --quiet | head -n1");
  await manager.sh("orch exec blog.web rm /data/a");
  const answer = await atQuestion(`blog_data --path a --snapshot ${id}`, owner);
  expect(await manager.get<LocalView>("/debug/raft")).toMatchObject({ role: "leader" });
  await manager.end("node", "KILL");
  expect(await answer("y")).toMatch(/Error: [^]*exit [1-9]/);
  await expect.poll(() => user.sh(SCRATCHES), SOON).toBe("");
  expect(await user.sh("docker exec $(docker ps -q) ls /data")).toBe("motd");
});
