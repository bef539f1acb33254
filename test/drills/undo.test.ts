import { expect, test } from "vitest";
import type { Condition } from "../../contract/conditions.ts";
import type { JobSnapshotView } from "../../contract/data/snapshots.ts";
import { STORES } from "../../runtime/data/places.ts";
import { SLOW, SOON } from "../fixtures/databases/drill.ts";
import { closeGate, installGates, isAtGate, openGate } from "../fixtures/databases/gates.ts";
import { ask } from "../fixtures/databases/volumes.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { Visitors } from "../fixtures/shop/visitors.ts";

// Covers: state/job-snapshots/ state/apply/job-snapshots/ state/data/lineage conditions/lineage
// Covers: node/features/volumes/watcher runtime/data/sights cli/commands/volumes/snapshots

/* The shop gets bad releases and bad disks, and must keep every order. The tests run in order. */

const { lab, operator } = await testShop();
const visitors = new Visitors(lab.laptop, lab.servers);
const ALL_KEPT = { lost: [], doubled: [], damaged: [] };
const DROP = `echo "DROP TABLE orders" >app/migrations/002-drop.sql`;
const DISK = `/var/lib/docker/volumes/shop_db/_data /var/lib/docker/${STORES}`;

function order(): Promise<unknown> {
  return visitors.during(() => visitors.served());
}

async function codes(): Promise<readonly string[]> {
  const all = await ask<readonly Condition[]>(lab, "/v1/conditions");
  return all.filter(({ severity }) => severity !== "info").map(({ code }) => code);
}

/** The worker fails without its table, and the command says how to get that back. */
async function release(): Promise<void> {
  const { code, stderr } = await lab.laptop.attempt("cd shop; orch run");
  expect([code, stderr]).toEqual([1, expect.stringContaining("orch rollback shop --with-data")]);
}

async function undo(): Promise<void> {
  expect(await visitors.visit("order")).toMatchObject({ status: 500 });
  const output = await operator.sh("orch rollback shop --with-data --yes");
  expect(output).toMatch(/To undo this \(step . of 2\): orch volume recover shop_db/);
  await order();
  expect(await visitors.audit()).toEqual(ALL_KEPT);
}

test("the shop takes orders, and has its data on two nodes", SLOW, async () => {
  await Promise.all(lab.servers.map(installGates));
  await operator.sh(`orch ingress enable --internal-ca; orch run; orch cert ca >/root/root.crt`);
  const owner = await operator.serverOf("db");
  expect(await operator.serverOf("uploads")).toBe(owner);
  const other = lab.servers.find((each) => each !== owner);
  await operator.sh(`orch volume move shop_uploads ${other?.name}`);
  await order();
});

test("a migration that drops a table is undone with one command", SLOW, async () => {
  const plan = await lab.laptop.attempt(`cd shop; ${DROP}; orch plan`);
  expect(plan.stdout).toMatch(/A snapshot of shop_\w+ and shop_\w+ would be taken/);
  await release();
  const [snapshot] = await ask<readonly JobSnapshotView[]>(lab, "/v1/jobs/shop/snapshots");
  expect(new Set(snapshot?.volumes.map(({ nodeName }) => nodeName)).size).toBe(2);
  await undo();
});

test("the snapshot outlasts the manager, whose node dies in the pause", SLOW, async () => {
  const owner = await operator.serverOf("db");
  await operator.sh(`orch cluster transfer ${owner.name}`);
  // Small data that has not changed since the snapshot was prepared needs no pause.
  const write = "while :; do touch /var/lib/postgresql/data/busy; sleep 0.5; done";
  await owner.sh(
    `docker exec -d -u postgres $(docker ps -qf label=orch.service=db) sh -c '${write}'`,
  );
  closeGate(owner, "pause");
  await operator.sh("orch run --no-wait");
  await expect.poll(() => isAtGate(owner, "pause"), SOON).toBe(true);
  await owner.sh("systemctl kill -s KILL orch");
  openGate(owner, "pause");
  await expect.poll(() => visitors.list("/orders").catch(String), SOON).toContain("error: 500");
  await undo();
});

test("a disk that goes back in time replaces no copy, and serves nobody", SLOW, async () => {
  const owner = await operator.serverOf("db");
  await owner.sh(`tar -cPf /root/earlier.tar ${DISK}`);
  await order();
  await operator.sh("orch stop --wait shop.db; orch volume copy shop_db");
  await owner.sh(`find ${DISK} -mindepth 1 -delete; tar -xPf /root/earlier.tar`);
  await operator.sh("orch start shop.db");
  await expect.poll(codes, SOON).toContain("data-older");
  expect(await lab.laptop.attempt("orch volume copy shop_db")).toMatchObject({ code: 1 });
  expect(await owner.sh("docker ps -q --filter volume=shop_db")).toBe("");

  await operator.sh("orch volume recover --yes shop_db");
  await order();
  expect(await visitors.audit()).toEqual(ALL_KEPT);
});

test("an empty substitute waits until its user accepts it", SLOW, async () => {
  const owner = await operator.serverOf("uploads");
  await operator.sh("orch stop --wait shop.uploads");
  await owner.sh(`docker container prune --force
    docker volume rm shop_uploads; docker volume create shop_uploads`);
  await operator.sh("orch start shop.uploads");
  await expect.poll(codes, SOON).toContain("data-replaced");
  expect(await owner.sh("docker ps -q --filter volume=shop_uploads")).toBe("");

  await operator.sh("orch volume accept shop_uploads");
  await order();
  await expect.poll(codes, SOON).toEqual([]);
});
