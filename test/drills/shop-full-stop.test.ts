import { globSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { ClusterView } from "../../contract/cluster.ts";
import type { VolumeDataView } from "../../contract/data/volume-data.ts";
import { present } from "../../lib/assert.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { releasePackages } from "../fixtures/releases.ts";
import { packagesFor } from "../fixtures/servers/orch.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";
import { Operator } from "../fixtures/shop/operator.ts";
import { isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";

// Covers: cli/upgrade/by-hand node/host/upgrade/full-stop node/core/full-stop packaging/debian/

/* The shop of 0.2.0 takes the steps that `orch cluster upgrade` prints. The tests run in order. */

const ARCHITECTURE = process.arch === "x64" ? "amd64" : "arm64";
const released = await releasePackages("7ce84b8", ARCHITECTURE);
const packages = globSync(join(packagesFor(ARCHITECTURE), "*.{deb,tar.gz}"));
const lab = await testLab({ servers: 3 });
const [{ laptop }, one, two, three] = [lab, lab.server(1), lab.server(2), lab.server(3)];
const operator = await Operator.arrive(lab);
const visitors = new Visitors(laptop, lab.servers);
const SLOW = { timeout: 900_000 };
const SOON = { timeout: 120_000, interval: 1_000 };
const ALL_KEPT = { lost: [], doubled: [], damaged: [] };

const withRelease = (script: string) => operator.sh(`PATH=/root/released/bin:$PATH; ${script}`);
const DATABASE = `docker ps -q --filter volume=shop_db |
  xargs -r docker inspect --format '{{.Name}} {{.State.StartedAt}}'`;

async function databases(): Promise<readonly string[]> {
  const lists = await Promise.all(lab.servers.map((server) => server.sh(DATABASE)));
  return lists.filter((list) => list !== "");
}

test("the release opens the shop, on Debian packages and an archive", SLOW, async () => {
  for (const name of ["released.deb", "released.tar.gz"]) await laptop.put(join(released, name));
  await laptop.sh("mkdir released; tar -xf released.tar.gz -C released --strip-components 1");
  await withRelease(`orch node add --package /root/released.deb root@s1 root@s2
    orch node add --package /root/released.tar.gz root@s3
    orch ingress enable --install --internal-ca`);
  await withRelease("orch run; orch cert ca >/root/root.crt");
  await visitors.during(() => visitors.served());
  expect((await one.get<ClusterView>("/v1/cluster")).log.featureLevel).toBe(3);
  for (const machine of lab.all) for (const file of packages) await machine.put(file);
});

test("the release's own command goes back, because the new node waits", SLOW, async () => {
  const command = "orch cluster upgrade --start-timeout 30s /root/orch*.deb /root/orch*.tar.gz";
  expect(await withRelease(`${command} || true`)).toMatch(/Node s\d went back to 0\.2\.0/);
  await expect.poll(() => withRelease("orch status || true"), SOON).toContain("All is well");
});

test("the printed steps keep every order and upload", SLOW, async () => {
  const steps = await operator.sh("! orch cluster upgrade /root/orch*.deb /root/orch*.tar.gz");
  const commands = steps.match(/(?<=^ {5})\S.*/gm) ?? [];
  const [backup, stop, apt, tar] = [0, 1, 2, 3].map((at) => present(commands[at], steps));
  const before = await databases();
  expect(before).toHaveLength(1);
  const visits = await visitors.during(async () => {
    await withRelease(`cd; echo words >PASSPHRASE_FILE; ${backup}`);
    await Promise.all(lab.servers.map((server) => server.sh(`${stop}`)));
    expect((await one.attempt(`${apt} 2>&1`)).stdout).toContain("It waits for s2 and s3");
    expect(await operator.sh("! orch ps --host ssh://root@s1")).toContain("It waits for s2 and s3");
    // A node that has not reached a quorum within its first seconds says so, and goes on by itself.
    const starts = await Promise.all([two.attempt(`${apt} 2>&1`), three.attempt(`${tar} 2>&1`)]);
    expect(starts.filter(({ code, stdout }) => code !== 0 && !/It waits for/.test(stdout))).toEqual(
      [],
    );
    await expect.poll(() => operator.sh("orch status || true"), SOON).toContain("All is well");
    await visitors.served();
  });
  const failed = visits.filter((visit) => !isConfirmed(visit));
  const orders = visits.filter(({ kind }) => kind === "order").length;
  process.stdout.write(`${failed.length} of ${visits.length} visits failed; ${orders} ordered\n`);
  expect((await one.get<ClusterView>("/v1/cluster")).log.featureLevel).toBe(FEATURE_LEVEL);
  expect(await databases()).toEqual(before);
  expect(await visitors.audit()).toEqual(ALL_KEPT);
  expect(await operator.sh("orch cluster upgrade")).toContain("already");
});

test("the upgraded shop is deployed again, and its data is copied", SLOW, async () => {
  await operator.sh("orch run; orch restart shop.web; orch volume copy shop_db");
  const { volumes } = await one.get<VolumeDataView>("/v1/volume-data?volume=shop_db");
  expect(volumes[0]?.copies).not.toEqual([]);
  await visitors.during(() => visitors.served());
  expect(await visitors.audit()).toEqual(ALL_KEPT);
});
