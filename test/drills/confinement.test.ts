import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { ClusterView } from "../../contract/cluster.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { server } from "../fixtures/machine-image.ts";
import { filesUnder, openedFile } from "../fixtures/opened-files.ts";
import { releasePackages } from "../fixtures/releases.ts";
import { addImage, installOverlayTools, runJob } from "../fixtures/servers/tasks.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";
import { Operator } from "../fixtures/shop/operator.ts";
import { DOMAIN, isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";
import { Traffic } from "../fixtures/traffic.ts";
import { lastRelease } from "../releases/recorded.ts";

// Covers: cli/commands/cluster/key cli/commands/cluster/node-role cli/commands/cluster/token
// Covers: node/api/routes/access/keys node/api/routes/access/tokens node/api/tls/ node/core/access/
// Covers: node/core/views/access/ node/features/api-tls/ node/features/secrets/ state/access/
// Covers: state/apply/access/ state/keys state/schemas/access/ state/tokens

/* A cluster of a release gets a worker, new keys and a pipeline. The tests run in order. */

const lab = await testLab({ servers: 3 });
const [one, two, three] = [lab.server(1), lab.server(2), lab.server(3)];
await Operator.arrive(lab);
const LONG = { timeout: 600_000 };
const SOON = { timeout: 180_000, interval: 500 };
const FORBIDDEN = 77;
const MARK = "only-for-full-members";
const KEY_FILES = "cd /var/lib/orch; sha256sum sealing.key admin.token";

async function type(command: string, exit = 0): Promise<string> {
  const { code, stdout } = await lab.laptop.attempt(`exec 2>&1; cd shop; ${command}`, "", 500);
  process.stdout.write(`$ ${command}\n${stdout}[exit ${code}]\n`);
  expect({ code, stdout }).toMatchObject({ code: exit });
  return stdout;
}

/** As a CI job, which has an address and a token, and cannot use ssh. */
function inPipeline(command: string, exit = 0): Promise<string> {
  const variables = `HOME=/root/ci ORCH_HOST=https://${one.host}:7443 ORCH_TOKEN=$(cat /root/token)`;
  return type(`export ${variables} PATH=/root/ci:$PATH; ${command}`, exit);
}

async function taskIds(): Promise<readonly string[]> {
  return (await one.get<TaskView[]>("/v1/tasks?all=true")).map(({ id }) => id).toSorted();
}

/** The files of the third node that have the environment of a job that never ran there. */
function markedFiles(): Promise<string> {
  return three.sh(`grep -rlD skip ${MARK} /var/lib/orch || true`);
}

/** Whether the third node can read that environment in its log or its snapshots. */
async function opensMark(): Promise<boolean> {
  const packed = await three.sh("tar -czC /var/lib/orch log.key log snapshots | base64");
  const folder = mkdtempSync(join(tmpdir(), "orch-log-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  execFileSync("tar", ["-xzC", folder], { input: Buffer.from(packed, "base64") });
  return filesUnder(folder).some((path) => openedFile(path).includes(MARK));
}

test("three nodes of the last release serve a job", LONG, async () => {
  const packages = await releasePackages(
    lastRelease(),
    process.arch === "x64" ? "amd64" : process.arch,
  );
  const install = async (machine: typeof one) => {
    await Promise.all([installOverlayTools(machine), addImage(machine)]);
    await machine.put(join(packages, "released.deb"));
    await machine.sh("dpkg --install released.deb");
  };
  await Promise.all(lab.servers.map(install));
  await one.sh("orch node init --service");
  const joining = `ORCH_JOIN_TOKEN=${(await one.sh("orch node token -q")).trim()} orch node join`;
  await Promise.all([two, three].map((each) => each.sh(`${joining} ${one.host} --service`)));
  await expect
    .poll(async () => (await one.get<ClusterView>("/v1/cluster")).voters, SOON)
    .toHaveLength(3);
  await one.sh("echo sesame | orch secret set door -");
  // The constraint names s3, so the task stays there after the demotion.
  const spread = { replicas: 3, placement: { constraints: ["node.hostname in s1,s2,s3"] } };
  const web = server(null, { ports: ["8080:80"], secrets: ["door"], deploy: spread });
  await runJob(one, "site", { services: { web }, secrets: { door: { external: true } } });
  const deploy = { placement: { constraints: ["node.hostname == s1"] } };
  await runJob(one, "vault", {
    services: { web: server(null, { environment: { MARK }, deploy }) },
  });
  expect(await markedFiles()).not.toBe("");
});

test("an upgrade, a demotion of the manager and new keys fail no request", LONG, async () => {
  await type("orch context add prod root@s3 root@s1 root@s2; orch context use prod");
  const [tasks, keys] = [await taskIds(), await one.sh(KEY_FILES)];
  const targets = lab.servers.map(({ host }) => `http://${host}:8080/`);
  const traffic = new Traffic(lab.laptop, { targets, everyMs: 50, timeoutMs: 10_000 });
  await traffic.next(3);
  await type("orch cluster upgrade");
  await type("orch cluster finalize --yes && orch cluster transfer s3");
  await expect.poll(markedFiles, SOON).toBe("");
  expect(await opensMark()).toBe(true);
  expect(await type("orch node demote s3", 1)).toContain("8080/tcp");
  expect(await type("orch node demote --force s3")).toContain("door");
  await type("orch key rotate");
  await traffic.next(30);
  const failed = await traffic.stop();
  process.stdout.write(`${failed.length} of ${traffic.samples.length} requests have failed\n`);
  expect([failed, await taskIds()]).toEqual([[], tasks]);
  const newKeys = await one.sh(KEY_FILES);
  expect(keys.match(/.+/g)?.filter((line) => newKeys.includes(line))).toEqual([]);
  expect([await markedFiles(), await opensMark()]).toEqual(["", false]);
  await three.sh("test ! -e /var/lib/orch/sealing.key");
  await expect(three.sh("orch job ls")).rejects.toThrow("worker");
});

test("the worker restarts, and a new task there gets its secret", LONG, async () => {
  await three.sh("systemctl kill -s KILL --kill-whom=main orch");
  const status = async () => (await one.get<NodeView>("/v1/nodes/s3")).status;
  await expect.poll(() => three.attempt("orch doctor"), SOON).toMatchObject({ code: 0 });
  await expect.poll(status, SOON).toBe("ready");
  const deploy = { placement: { constraints: ["node.role == worker"] } };
  const web = server(null, { secrets: ["door"], deploy });
  await runJob(one, "edge", { services: { web }, secrets: { door: { external: true } } });
  expect(await one.get("/v1/tasks?job=edge")).toMatchObject([{ nodeName: "s3" }]);
  expect(await type("orch exec edge.web cat /run/secrets/door")).toContain("sesame");
});

test("a pipeline builds and deploys the shop with a token alone", LONG, async () => {
  await type(
    "orch job rm --force site && orch job rm --force edge && ssh root@s1 orch node start --api-tls 0.0.0.0:7443",
  );
  await type("orch ingress enable --install --internal-ca && orch cert ca >/root/root.crt");
  await type(
    `orch token create -q ci --role deploy --job shop --allow domain=${DOMAIN} >/root/token`,
  );
  await lab.laptop.sh("mkdir /root/ci; ln -s /bin/false /root/ci/ssh");
  await inPipeline(String.raw`sed -i 's/^x-orch:$/&\n  workers: true/' compose.yaml; orch run`);
  expect(await one.get<TaskView[]>("/v1/tasks?job=shop&node=s3")).not.toEqual([]);
  const visitors = new Visitors(lab.laptop, [one, two]);
  const visits = await visitors.during(async () => {
    await inPipeline("sed -i 's/the shop</release two</' app/web.py; orch run");
    await type("orch key rotate");
    await visitors.served();
  });
  process.stdout.write(
    `${visits.filter(isConfirmed).length} of ${visits.length} visits succeeded\n`,
  );
  expect(visits.filter((visit) => !isConfirmed(visit))).toEqual([]);
  expect((await visitors.visit("page")).text).toContain("release two");
  expect(await visitors.audit()).toEqual({ lost: [], doubled: [], damaged: [] });
  expect(await inPipeline("orch job history shop")).toContain("token ci");
});

test(
  "the token works on the worker, stays in its job, and ends when it is revoked",
  LONG,
  async () => {
    const onWorker = `ORCH_TOKEN=${(await lab.laptop.sh("cat /root/token")).trim()} orch job ls -q`;
    expect((await three.sh(onWorker)).trim()).toBe("shop");
    await inPipeline("orch stop vault", FORBIDDEN);
    expect(await inPipeline("DOMAIN=bank.test orch run", FORBIDDEN)).toContain(
      "--allow domain=bank.test",
    );
    await type("orch token revoke ci");
    await expect(three.sh(onWorker)).rejects.toThrow("revoked");
  },
);

test("the worker is promoted, and votes again", LONG, async () => {
  await type("orch node promote s3");
  await expect
    .poll(async () => (await one.get<ClusterView>("/v1/cluster")).voters, SOON)
    .toHaveLength(3);
  await type("orch cluster transfer s3");
  expect(await three.sh("orch job ls -q")).toContain("vault");
});
