import { expect, test } from "vitest";
import { say, SLOW, SOON } from "../fixtures/databases/drill.ts";
import { LEDGER, Ledger } from "../fixtures/databases/ledger.ts";
import { allBack, type Holders, longestGapS, mirrored } from "../fixtures/databases/mirrors.ts";
import { inPostgres, sql } from "../fixtures/databases/postgres.ts";
import { containerOf, ownerOf } from "../fixtures/databases/volumes.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";

// Covers: runtime/mirror/ node/features/mirrors/ runtime/worker/mirror scheduler/data/mirror
// Covers: state/data/mirror state/apply/data/mirror node/network/libp2p/bulk/program-sockets

/* A busy Postgres gets a mirror, loses its servers, and gives it up. The tests run in order. */

const VOLUME = `${LEDGER}_data`;
/** No health check and no other key of orch, as in most files. */
const PLAIN = { healthcheck: undefined, stop_grace_period: "30s" };
const { lab } = await testShop();
const { laptop, servers } = lab;
const ledger = new Ledger(lab);

function deploy(mirror: boolean): Promise<string> {
  return ledger.deploy(PLAIN, { "x-orch": { mirror } });
}

/** Causes a fault while Postgres confirms transactions, and checks that it loses none. */
async function survive(what: string, fault: (before: Holders) => Promise<unknown>): Promise<void> {
  await allBack(lab);
  const before = await mirrored(lab, VOLUME);
  await ledger.servedBy(before.owner);
  const sinceMs = Date.now();
  await fault(before);
  const { owner } = await mirrored(lab, VOLUME);
  await ledger.servedBy(owner);
  expect(await ledger.lostOn(owner)).toEqual([]);
  const times = ledger.confirmed.map(({ atMs }) => atMs);
  say(`${what}: no write for ${longestGapS(times, sinceMs).toFixed(1)} s, and none lost`);
}

test("existing data moves into its mirror, and the old files stay", SLOW, async () => {
  await ledger.deploy();
  const owner = await ownerOf(lab, LEDGER);
  await ledger.open(owner);
  await deploy(true);
  expect(await laptop.sh("orch volume ls")).toMatch(/current/);
  await survive("Turning it on", () => Promise.resolve());
  expect(await owner.sh(`ls /var/lib/docker/volumes/${VOLUME}/_data`)).toContain("PG_VERSION");
});

test("the mirror takes over when the owner loses power", SLOW, async () => {
  await survive("The owner's plug", async ({ owner, mirror }) => {
    await laptop.sh(`orch cluster transfer ${owner.name}`);
    await owner.powerOff();
    await ledger.servedBy(mirror);
    await mirrored(lab, VOLUME);
    await owner.powerOn();
    await expect.poll(() => owner.sh("ls /var/lib/orch-mirrors"), SOON).toBe("");
  });
});

test("the owner goes on when the mirror loses power", SLOW, async () => {
  await survive("The mirror's plug", async ({ owner, mirror, third }) => {
    const container = await owner.sh(`echo ${containerOf(LEDGER)}`);
    await mirror.powerOff();
    expect(await mirrored(lab, VOLUME)).toMatchObject({ owner, mirror: third });
    expect(await owner.sh(`echo ${containerOf(LEDGER)}`)).toBe(container);
    await mirror.powerOn();
  });
});

test("an owner that was cut off ends its task, and confirms nothing more", SLOW, async () => {
  await survive("The owner's cable", async ({ owner, mirror }) => {
    owner.cut();
    await expect
      .poll(async () => (await mirror.sh(`echo ${containerOf(LEDGER)}`)) !== "", SOON)
      .toBe(true);
    await ledger.servedBy(mirror);
    const from = ledger.confirmed.length;
    owner.heal();
    await expect.poll(() => owner.sh("docker ps -q"), SOON).toBe("");
    expect(ledger.confirmed.slice(from).filter(({ host }) => host === owner.host)).toEqual([]);
  });
});

test("the mirror takes over from an owner that can only send", SLOW, async () => {
  await survive("The owner's deafness", async ({ owner, mirror, third }) => {
    const rule = `INPUT -s ${mirror.host},${third.host} -j DROP`;
    await owner.sh(`iptables -I ${rule}`);
    await expect.poll(() => mirror.sh(`echo ${containerOf(LEDGER)}`), SOON).not.toBe("");
    await ledger.servedBy(mirror);
    await owner.sh(`iptables -D ${rule}`);
  });
});

test("writes go on while no node runs", SLOW, async () => {
  await survive("No orch", async ({ owner }) => {
    await Promise.all(
      servers.map((each) => each.sh("systemctl kill --kill-who main -s STOP orch")),
    );
    const before = ledger.confirmed.length;
    await ledger.servedBy(owner);
    expect(ledger.confirmed.length).toBeGreaterThan(before);
    await Promise.all(
      servers.map((each) => each.sh("systemctl kill --kill-who main -s KILL orch")),
    );
  });
});

test("a snapshot is mirrored, and returns after a switch", SLOW, async () => {
  const { owner, mirror } = await mirrored(lab, VOLUME);
  await sql(owner, LEDGER, "create table before_snapshot ()");
  await laptop.sh(`orch snapshot create ${LEDGER}`);
  await sql(owner, LEDGER, "create table after_snapshot ()");
  await survive("A switch", () => laptop.sh(`orch volume move ${VOLUME} ${mirror.name}`));
  const [{ id }] = JSON.parse(await laptop.sh(`orch snapshot ls ${LEDGER} --json`));
  await laptop.sh(`orch snapshot restore ${LEDGER} ${id} --yes`);
  ledger.confirmed.length = 0;
  await ledger.servedBy(mirror);
  const tables = "select tablename from pg_tables where tablename like '%snapshot'";
  expect(await sql(mirror, LEDGER, tables)).toBe("before_snapshot");
});

test("a reboot of the owner is a switch", SLOW, async () => {
  await survive("The owner's reboot", async ({ owner, mirror }) => {
    await owner.reboot();
    expect(await ownerOf(lab, LEDGER)).toBe(mirror);
  });
});

test("all servers lose power", SLOW, async () => {
  await survive("All plugs", async () => {
    await Promise.all(servers.map((each) => each.powerOff()));
    await Promise.all(servers.map((each) => each.powerOn()));
    const from = ledger.confirmed.length;
    await expect.poll(() => ledger.confirmed.length, SOON).toBeGreaterThan(from + 10);
  });
});

test("the data leaves its mirror whole, and the images go with the last of it", SLOW, async () => {
  await mirrored(lab, VOLUME);
  await deploy(false);
  const owner = await ownerOf(lab, LEDGER);
  await ledger.servedBy(owner);
  expect(await ledger.lostOn(owner)).toEqual([]);
  expect(await inPostgres(owner, LEDGER, "pg_amcheck --install-missing --heapallindexed")).toBe("");
  await laptop.sh(`orch down ${LEDGER} --volumes --yes`);
  const left = "ls /var/lib/orch-mirrors; grep orch-mirrors /proc/mounts || true";
  for (const server of servers) await expect.poll(() => server.sh(left), SOON).toBe("");
});
