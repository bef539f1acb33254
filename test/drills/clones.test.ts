import { expect, test } from "vitest";
import type { BackupTargetView } from "../../contract/data/backups.ts";
import type { CloneView } from "../../contract/data/clones.ts";
import type { Condition } from "../../contract/conditions.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { present } from "../../lib/assert.ts";
import { verificationName } from "../../state/clones/proofs.ts";
import { SLOW, SOON } from "../fixtures/databases/drill.ts";
import { ask } from "../fixtures/databases/volumes.ts";
import { installS3, REPOSITORY, SECRETS, startS3 } from "../fixtures/shop/s3.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";
import { NODE_SOCKET } from "../fixtures/servers/server.ts";

// Covers: state/clones/ state/apply/clones/ scheduler/data/clone-plan node/features/clones/
// Covers: cli/commands/jobs/job-clone cli/commands/cluster/backup-verify cli/backup/trial
// Covers: node/features/backups/clone- cli/wait/clone node/api/routes/data/clones
// Covers: runtime/data/stage

/* The shop and a plain Compose file are cloned, verified and renamed. The tests run in order. */

const { lab, operator } = await testShop({ servers: 4 });
const [{ laptop }, servers] = [lab, lab.servers.slice(0, 3)];
const visitors = new Visitors(laptop, servers);
const ALL_KEPT = { lost: [], doubled: [], damaged: [] };
const STAGE = `curl -fsS --cacert /root/root.crt --resolve stage.test:443:${lab.server(1).host} https://stage.test`;

/** It has no health check and no `x-orch`. Its pages need a file, as a site needs its tables. */
const NOTES = `services:
  pad:
    image: pad
    command: sh -c 'cd /pages; exec busybox httpd -f -p 80 -c /anonymous/httpd.conf'
    entrypoint: [sh, -c, 'touch /anonymous/httpd.conf; exec "$$@"', sh]
    init: true
    restart: always
    container_name: pad
    ports: ["8080:80"]
    volumes: [/anonymous, "./pages:/pages", "/srv/unnamed:/unnamed", "/etc/localtime:/etc/localtime:ro"]
  db:
    image: postgres:17
    restart: always
    environment: { POSTGRES_PASSWORD_FILE: /etc/hostname }
    volumes: ["db:/var/lib/postgresql/data"]
volumes: { db: }`;

const sh = (script: string) => laptop.sh(`exec 2>&1; ${script}`);
const refusal = (script: string) => sh(`if ${script}; then exit 1; fi`);
const sql = (job: string, query: string) =>
  sh(`orch exec -u postgres ${job}.db psql -Atc "${query}"`);

const runs = async (job: string) =>
  (await ask<JobView>(lab, `/v1/jobs/${job}`)).services.flatMap(({ schedule }) => schedule ?? []);

async function codes(): Promise<readonly string[]> {
  const all = await ask<readonly Condition[]>(lab, "/v1/conditions");
  return all.filter(({ severity }) => severity !== "info").map(({ code }) => code);
}

/** The containers, volumes and files of a job on all servers, and what the cluster lists. */
async function traces(job: string): Promise<string> {
  const listing = `{ docker ps -a --format '{{.Names}}'; docker volume ls -q
    find /var/lib/orch-data /var/lib/docker/.orch-store ! -type d; } 2>/dev/null`;
  const found = await Promise.all([
    ...servers.map((each) => each.sh(`${listing} || :`)),
    sh("orch job ls -q; orch volume ls --kept"),
  ]);
  const spelled = new RegExp(job.replaceAll("-", "."));
  return found.flatMap((text) => text.split("\n").filter((line) => spelled.test(line))).join("\n");
}

async function serverWhere(isWanted: (node: NodeView) => boolean) {
  const { name } = (await ask<readonly NodeView[]>(lab, "/v1/nodes")).find(isWanted) ?? {};
  return present(
    servers.find((each) => each.name === name),
    "it is a server",
  );
}

test("both jobs run, and have data", SLOW, async () => {
  await installS3(laptop);
  await startS3(laptop);
  await operator.sh(`sed -i 's/"30 2 \\* \\* \\*"/"* * * * *"/' compose.yaml
    orch ingress enable --internal-ca; orch run; orch cert ca >/root/root.crt`);
  for (const each of lab.servers) await each.sh("touch /etc/localtime");
  await laptop.sh(
    "mkdir pad; cp /bin/busybox pad; docker build -q -t pad -f - pad",
    "FROM debian:13-slim\nCOPY busybox /usr/bin/",
  );
  await laptop.sh("mkdir notes; cd notes; cat >compose.yaml; orch run", NOTES);
  await sh("orch exec notes.pad sh -c 'echo one >/anonymous/note; echo two >/pages/index.html'");
  await sh("orch exec notes.pad sh -c 'echo four >/unnamed/x'");
  await expect
    .poll(() => sh("orch exec notes.db pg_isready -h 127.0.0.1"), SOON)
    .toContain("accept");
  await sql("notes", "create table notes as select 'three'");
  await visitors.during(() => visitors.served());
});

test("a clone of the busy shop takes writes and a release, and the shop none", SLOW, async () => {
  const orders = (await visitors.list("/orders")).length;
  const visits = await visitors.during(async () => {
    expect(await sh("orch job clone shop stage --domain stage.test")).toContain("are off");
  });
  expect(visits.filter((visit) => !isConfirmed(visit))).toEqual([]);
  expect(JSON.parse(await sh(`${STAGE}/orders`)).length).toBeGreaterThanOrEqual(orders);
  await sh(`${STAGE}/orders --data item=staged`);
  expect(await operator.sh("orch run --name stage")).toContain("stage is a clone of shop");
  expect(await sh(`${STAGE}/orders`)).toContain("staged");
  expect(JSON.stringify(await visitors.list("/orders"))).not.toContain("staged");
  expect(await visitors.audit()).toEqual(ALL_KEPT);
  expect(await sh("orch snapshot ls -q shop")).toBe("");
});

test("its schedule waits while the shop's runs", SLOW, async () => {
  const last = (await runs("shop"))[0]?.runs[0]?.number ?? 0;
  await expect
    .poll(async () => (await runs("shop"))[0]?.runs[0]?.number, SOON)
    .toBeGreaterThan(last);
  expect(await runs("stage")).toMatchObject([{ runs: [], nextAt: null }]);
  await sh("orch down -v -y stage");
  await expect.poll(() => traces("stage"), SOON).toBe("");
});

test("a plain file's clone has all kinds of data, and reaches nothing", SLOW, async () => {
  expect(await sh("orch job clone notes scratch")).not.toContain("started empty");
  expect(await sh("orch exec scratch.pad cat /unnamed/x")).toBe("four");
  expect(await sh("orch exec scratch.pad cat /anonymous/note /pages/index.html")).toBe("one\ntwo");
  await expect.poll(() => sql("scratch", "table notes"), SOON).toBe("three");
  await sh(
    "orch exec scratch.pad sh -c 'echo x | tee /anonymous/note /pages/index.html /unnamed/x'",
  );
  expect(await sh("orch exec notes.pad sh -c 'cat /anonymous/note /pages/* /unnamed/*'")).toBe(
    "one\ntwo\nfour",
  );
  const machines = [laptop, ...servers];
  for (const each of machines)
    await each.sh(
      "mkdir -p mock; echo mock >mock/index.html; systemd-run busybox httpd -f -p 2525 -h /root/mock",
    );
  const addresses = [
    ...machines.map(({ host }) => `${host}:2525`),
    ...servers.map(({ host }) => `${host}:8080`),
  ];
  const reached = (job: string) =>
    sh(`orch exec ${job}.pad sh -c 'for to in ${addresses.join(" ")}; do
      busybox timeout 5 busybox wget -qO- $to 2>/dev/null || :; done' | wc -l`);
  await expect.poll(() => reached("notes"), SOON).toBe(String(addresses.length));
  expect(await reached("scratch")).toBe("0");
  expect(await sh("orch exec scratch.pad sh -c 'busybox nc db 5432 </dev/null; echo $?'")).toBe(
    "0",
  );
  await sh("cd notes; orch run --name scratch; orch job allow scratch outbound");
  await expect.poll(() => reached("scratch"), SOON).toBe(String(addresses.length));
  await sh("orch down -v -y scratch");
  await expect.poll(() => traces("scratch"), SOON).toBe("");
});

test("good backups are proven", SLOW, async () => {
  await sh(`orch backup add far ${REPOSITORY} ${SECRETS} --every never`);
  expect(await refusal("orch backup verify --job notes")).toContain("no backup of notes");
  expect(await codes()).not.toContain("backup-unproven");
  const visits = await visitors.during(async () => {
    const first = `orch backup add far ${REPOSITORY} ${SECRETS} --every 1d`;
    expect(await sh(`${first}; orch backup verify`)).toMatch(/Proven: shop[^]*Proven: notes/);
  }, ["page"]);
  expect(visits.filter((visit) => !isConfirmed(visit))).toEqual([]);
  await sh(`orch backup add far ${REPOSITORY} ${SECRETS} --every never`);
  expect(await sh("orch backup ls")).toMatch(/^shop +far +never +\S+ ago +\d/m);
  const metrics = await lab
    .server(1)
    .sh(`curl -fsS --unix-socket ${NODE_SOCKET} localhost/metrics/cluster`);
  expect(metrics).toContain('orch_job_backup_proof_seconds{job_name="notes",target="far"}');
  await expect.poll(() => traces("-verify-"), SOON).toBe("");
  expect(await codes()).toEqual([]);
});

test(
  "a backup whose database does not start fails, and an earlier one is cloned",
  SLOW,
  async () => {
    const [at, control] = [new Date().toISOString(), "/var/lib/postgresql/data/PG_VERSION"];
    await sh(`orch exec notes.db sh -c 'echo 9 >${control}'; orch backup run
    orch exec notes.db sh -c 'echo 17 >${control}'`);
    expect(await refusal("orch backup verify --job notes")).toContain("files are incompatible");
    expect(await codes()).toEqual(["backup-unproven"]);
    expect(await sh(`orch job clone notes earlier --at ${at}`)).toContain("from far");
    await expect.poll(() => sql("earlier", "table notes"), SOON).toBe("three");
    expect(await sh("orch exec earlier.pad cat /anonymous/note")).toBe("one");
  },
);

test("a backup without its rows fails the user's check", SLOW, async () => {
  const check = `psql -U postgres -Atc 'table notes' | grep three || ! echo no notes`;
  await laptop.sh(
    "cd notes; cat >compose.override.yaml; orch run",
    JSON.stringify({ services: { db: { "x-orch": { verify: check } } } }),
  );
  await sql("notes", "delete from notes");
  await sh("orch backup run");
  expect(await refusal("orch backup verify --job notes")).toMatch(/exited with 1\n +no notes/);
  await sql("notes", "insert into notes values ('three')");
  await sh("orch backup run");
});

test("a check goes on when the manager dies on the clone's own node", SLOW, async () => {
  const path = `/v1/jobs/${verificationName("notes", "far")}/clone`;
  const tasks = await ask<readonly TaskView[]>(lab, "/v1/tasks?job=notes");
  await sh(`orch cluster transfer ${tasks.find(({ service }) => service === "db")?.nodeName}`);
  const add = `orch backup add far ${REPOSITORY} ${SECRETS} --verify-every`;
  await sh(`${add} 10s`);
  await expect.poll(() => ask<CloneView>(lab, path), SOON).toMatchObject({ phase: "check" });
  await (
    await serverWhere(({ manager }) => manager)
  ).sh("systemctl kill --kill-who=main -sKILL orch");
  await expect.poll(() => sh(`${add} never`), SOON).toContain("Opened");
  await expect
    .poll(() => ask<CloneView>(lab, path), SOON)
    .toMatchObject({ phase: "gone", failure: null });
  await expect.poll(codes, SOON).toEqual([]);
  await expect.poll(() => traces("-verify-"), SOON).toBe("");
});

test("the trial of a restore has the data, and leaves the world alone", SLOW, async () => {
  const fresh = lab.server(4);
  const trial = `orch --host ssh://root@${fresh.name}`;
  await sh(`orch node add --new-cluster trial root@${fresh.name}; orch context use default`);
  const restore = `cluster restore --isolated --install --from ${REPOSITORY} ${SECRETS}`;
  expect(await refusal(`orch ${restore}`)).toContain("none for a trial");
  expect(await refusal(`${trial} ${restore}`)).toMatch(/replaces \/srv\/unnamed.*--yes/s);
  expect(await sh(`${trial} ${restore} --yes`)).toContain("This is a trial");
  expect(await fresh.sh("cat /srv/unnamed/x")).toBe("four");
  expect(await sh(`${trial} job ls -q; curl -s ${fresh.host}:8080`)).toBe("notes\nshop\ntwo");
  const targets: readonly BackupTargetView[] = JSON.parse(await sh(`${trial} backup ls --json`));
  expect(targets).toEqual([]);
  expect(await refusal(`${trial} exec notes.pad busybox wget -qO- ${laptop.host}:2525`)).toContain(
    "refused",
  );
  await fresh.powerOff();
});

test("a damaged repository fails the verification", SLOW, async () => {
  await sh(`orch down -v -y earlier; systemctl stop s3
    find s3/backups/shop/data -type f -size +100k -exec truncate -s 100 {} +`);
  await startS3(laptop);
  expect(await refusal("orch backup verify --job notes")).toContain("is not proven");
  await expect.poll(() => traces("-verify-"), SOON).toBe("");
  await sh("orch backup rm far");
});

test(
  "a job gets a new name with its data, though the laptop's command is killed",
  SLOW,
  async () => {
    await sh(`orch job rename -y notes diary & until orch job ls -q | grep -q diary; do :; done
    kill -9 $! || :`);
    await expect.poll(() => sql("diary", "table notes"), SOON).toBe("three");
    await expect.poll(() => sh(`curl -s ${lab.server(2).host}:8080`), SOON).toBe("two");
    await sh("orch down -v -y notes; cd notes; orch run --name diary");
    expect(await sh("orch exec diary.pad cat /anonymous/note /pages/index.html")).toBe("one\ntwo");
  },
);
