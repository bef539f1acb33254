import { join } from "node:path";
import { expect, test } from "vitest";
import type { SnapshotView } from "../../contract/data/backups.ts";
import type { ClusterView } from "../../contract/cluster.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { VolumeDataView } from "../../contract/data/volume-data.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { releasePackages } from "../fixtures/releases.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";
import { Operator } from "../fixtures/shop/operator.ts";
import { installS3, REPOSITORY, SECRETS, startS3 } from "../fixtures/shop/s3.ts";
import { DOMAIN, isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";
import { lastRelease } from "../releases/recorded.ts";

// Covers: cli/upgrade/ node/host/upgrade/ state/schemas/ lib/data-format state/feature-level
// Alone: each node must start within the default --start-timeout, under steady visits.

/* The shop of the last release is upgraded to this build while it sells. The tests run in order. */

const packages = await releasePackages(lastRelease(), process.arch === "x64" ? "amd64" : "arm64");
const lab = await testLab({ servers: 3 });
const [{ laptop }, one] = [lab, lab.server(1)];
const operator = await Operator.arrive(lab);
const visitors = new Visitors(laptop, lab.servers);
const SLOW = { timeout: 600_000 };
const SOON = { timeout: 120_000, interval: 1_000 };
const ALL_KEPT = { lost: [], doubled: [], damaged: [] };

const released = (script: string) => operator.sh(`PATH=/root/released/bin:$PATH; ${script}`);
const level = async () => (await one.get<ClusterView>("/v1/cluster")).log.featureLevel;
const versions = async () => (await one.get<NodeView[]>("/v1/nodes")).map(({ version }) => version);

async function versionOf(sh: typeof released): Promise<string> {
  const { version, build } = JSON.parse(await sh("orch version --json"));
  return `${version}+${build}`;
}

async function copies(): Promise<readonly string[]> {
  const { volumes } = await one.get<VolumeDataView>("/v1/volume-data");
  return volumes.flatMap((volume) =>
    volume.copies.map(({ nodeName, generation }) => `${volume.name} ${nodeName} ${generation}`),
  );
}

async function backups(): Promise<readonly SnapshotView[]> {
  return JSON.parse(await laptop.sh("orch backup ls far --json"));
}

function containers(): Promise<readonly string[]> {
  const script = `docker ps -q --filter label=orch.task | sort |
    xargs -r docker inspect --format '{{.Name}} {{.State.StartedAt}}'`;
  return Promise.all(lab.servers.map((server) => server.sh(script)));
}

/** How many visits the release's copies and backups have. */
let savedVisits = 0;

test("the release opens the shop, with copies, backups and tokens", SLOW, async () => {
  await Promise.all([laptop.put(join(packages, "released.tar.gz")), installS3(laptop)]);
  await laptop.sh("mkdir released; tar -xf released.tar.gz -C released --strip-components 1");
  await startS3(laptop);
  // No schedule may replace what the release has saved, or start a container.
  await released(`sed -i 's/every: 15m/every: 24h/; s/30 2 [* ]*/0 0 29 2 */' compose.yaml
    orch node add --package /root/released.tar.gz root@s1 root@s2 root@s3
    orch ingress enable --install --internal-ca`);
  await released("orch run; orch cert ca >/root/root.crt");
  savedVisits = (await visitors.during(() => visitors.served())).length;
  await expect.poll(copies, SOON).toHaveLength(2);
  await released(`orch volume copy shop_db; orch volume copy shop_uploads
    orch backup add far ${REPOSITORY} ${SECRETS} --every never; orch backup run
    for name in ci former; do
      orch token create -q $name --role deploy --job shop --allow domain=${DOMAIN} >/root/$name
    done
    orch token revoke former`);
  expect(new Set(await versions())).toEqual(new Set([await versionOf(released)]));
  expect(await level()).toBeLessThan(FEATURE_LEVEL);
});

const kept = () => Promise.all([containers(), copies(), backups()]);

test("a node without libatomic refuses the upgrade, and keeps running", SLOW, async () => {
  const before = await versions();
  await Promise.all(lab.servers.map((server) => server.sh("dpkg --purge libatomic1")));
  await expect(operator.sh("orch cluster upgrade")).rejects.toThrow(/libatomic/);
  expect(await versions()).toEqual(before);
  await Promise.all(lab.servers.map((server) => server.install("libatomic1")));
});

test("the upgrade and finalize fail no visit, and restart no container", SLOW, async () => {
  const before = await kept();
  const visits = await visitors.during(async () => {
    expect(await operator.sh("orch cluster upgrade")).not.toMatch(/warning/i);
    await operator.sh("orch cluster finalize");
    await visitors.served();
  });
  const failed = visits.filter((visit) => !isConfirmed(visit));
  const orders = visits.filter(({ kind }) => kind === "order").length;
  process.stdout.write(`${failed.length} of ${visits.length} visits failed; ${orders} ordered\n`);
  expect(failed).toEqual([]);
  const version = await versionOf((script) => operator.sh(script));
  expect([await level(), ...(await versions())]).toEqual([
    FEATURE_LEVEL,
    version,
    version,
    version,
  ]);
  expect(await kept()).toEqual(before);
  expect(await visitors.audit()).toEqual(ALL_KEPT);
  expect(await operator.sh("orch status")).toContain("All is well");
});

const withToken = async (name: string, args: string) =>
  one.attempt(`ORCH_TOKEN=${await laptop.sh(`cat ${name}`)} orch ${args} 2>&1`);

test("the release's tokens have the same rights", SLOW, async () => {
  expect(await withToken("ci", "job trigger shop.nightly")).toMatchObject({ code: 0 });
  expect(await withToken("ci", "node drain s2")).toMatchObject({ code: 77 });
  expect((await withToken("former", "job ls")).stdout).toContain("revoked");
});

test("the release's backup and copy bring its data back, and new ones follow", SLOW, async () => {
  const { volumes } = await one.get<VolumeDataView>("/v1/volume-data?volume=shop_db");
  const copy = volumes[0]?.copies[0];
  await operator.sh(`orch volume restore shop_uploads --yes
    orch volume recover shop_db --from ${copy?.nodeName} --generation ${copy?.generation} --yes`);
  const later = visitors.visits.slice(savedVisits).filter(({ kind }) => kind !== "page");
  const lost = later.map(({ name }) => name);
  await expect.poll(() => visitors.audit(), SOON).toEqual({ ...ALL_KEPT, lost });
  const { length } = await backups();
  await operator.sh("orch volume copy shop_db; orch backup run");
  expect((await backups()).length).toBeGreaterThan(length);
});
