import { expect, test } from "vitest";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { isConfirmed, type Visit, Visitors } from "../fixtures/shop/visitors.ts";

// Covers: examples/shop/ examples/shop/app/ examples/shop/app/migrations/ lib/ lib/net/ lib/bytes/
// Covers: io/ contract/ contract/data/ contract/access/ contract/jobs/
// Covers: scheduler/ state/ state/apply/ state/jobs/ state/services/ state/apply/jobs/
// Covers: state/schemas/jobs/ node/api/ node/api/http/ node/api/routes/ node/api/routes/data/
// Covers: node/api/routes/access/ node/api/routes/jobs/ node/core/manager/
// Covers: node/core/ports/ test/fixtures/servers/boot
// Alone: an order waits 3 s for the database, which a starved server pauses longer for a snapshot.

/* examples/shop on three servers, judged by what its visitors get. The tests run in order. */

const { lab, operator } = await testShop();
const visitors = new Visitors(lab.laptop, lab.servers);
const SLOW = { timeout: 500_000 };
const SOON = { timeout: 60_000, interval: 250 };
const ALL_KEPT = { lost: [], doubled: [], damaged: [] };
const PSQL = "orch exec --user postgres shop.db psql --tuples-only --no-align";

interface Order {
  readonly item: string;
  readonly shipped_at: string | null;
}

function failures(visits: readonly Visit[]): readonly Visit[] {
  return visits.filter((visit) => !isConfirmed(visit));
}

async function taskIds(...services: readonly string[]): Promise<readonly string[]> {
  const tasks = await Promise.all(services.map((service) => operator.tasks(service)));
  return tasks.flat().map(({ id }) => id);
}

test("after `orch run`, every server takes orders", SLOW, async () => {
  await operator.sh("orch ingress enable --internal-ca");
  expect(await operator.sh("orch run")).not.toMatch(/warning/i);

  await operator.sh("orch cert ca >/root/root.crt");
  expect(failures(await visitors.during(() => visitors.served()))).toEqual([]);
  expect(await visitors.audit()).toEqual(ALL_KEPT);
});

test("the worker ships every order, and the nightly job counts them", SLOW, async () => {
  const orders = () => visitors.list<Order>("/orders");
  await expect.poll(async () => (await orders()).filter((o) => !o.shipped_at), SOON).toEqual([]);
  await operator.sh("orch job trigger shop.nightly");
  expect(await visitors.list("/reports")).toMatchObject([{ orders: (await orders()).length }]);
});

test(
  "a release with a migration fails no request, and leaves the database alone",
  SLOW,
  async () => {
    const database = await taskIds("db");
    await operator.sh(`echo "ALTER TABLE orders ADD shop text" >app/migrations/002-shop.sql
    sed -i "s/(item) VALUES (%s)/(item, shop) VALUES (%s, 'new')/; s/the shop</the new shop</" app/web.py
    git add .; git commit --quiet --message "Name the shop"`);
    const visits = await visitors.during(() => operator.sh("orch run"));
    expect(failures(visits)).toEqual([]);
    const commit = await operator.sh("git rev-parse --short=7 HEAD");
    expect(await operator.sh("orch job history shop")).toContain(commit);
    for (const server of lab.servers)
      expect((await visitors.visit("page", server)).text).toContain("the new shop");
    const { name } = await visitors.visit("order");
    expect((await visitors.list("/orders")).at(-1)).toMatchObject({ item: name, shop: "new" });
    expect(await taskIds("db")).toEqual(database);
    expect(await visitors.audit()).toEqual(ALL_KEPT);
  },
);

test("a fresh checkout with a cold build cache restarts nothing", SLOW, async () => {
  const tasks = await taskIds("web", "uploads", "worker", "db");
  await operator.sh(`docker image rm $(docker images --format '{{.Repository}}' 'shop-*')
    docker builder prune --all --force
    git clone --quiet . ../fresh; cp .env ../fresh; cd ../fresh; orch run`);
  expect(await taskIds("web", "uploads", "worker", "db")).toEqual(tasks);
});

test("an order whose process dies is made once, and gets a 502", SLOW, async () => {
  const locks = (granted: boolean) =>
    operator.sh(`${PSQL} --command "SELECT count(*) FROM pg_locks
      WHERE relation = 'orders'::regclass AND granted = ${granted} AND mode = 'ShareLock'"`);
  const holder = lab.laptop.spawn(PSQL);
  holder.stdin.write("BEGIN; LOCK orders IN SHARE MODE;\n");
  await expect.poll(() => locks(true), SOON).toBe("1");
  const visit = visitors.visit("order");
  const waiting = `${PSQL} --command "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'INSERT%'"`;
  await expect.poll(() => operator.sh(waiting), SOON).toBe("1");

  // The kernel ends a worker in this way if memory runs out. The first process starts another.
  for (const id of await taskIds("web")) await operator.sh(`orch exec ${id} sh -c 'kill -9 -1'`);
  holder.stdin.end("COMMIT;\n");
  const { name, status } = await visit;
  expect(status).toBe(502);
  await expect.poll(() => operator.sh(waiting), SOON).toBe("0");
  const orders = await visitors.list<Order>("/orders");
  expect(orders.filter(({ item }) => item === name)).toHaveLength(1);
  expect(await visitors.audit()).toEqual(ALL_KEPT);
});

test("the database's server restarts Docker", SLOW, async () => {
  const server = await operator.serverOf("db");
  await visitors.during(async () => {
    await server.sh("systemctl restart docker");
    await visitors.served();
  });
  expect(await visitors.audit()).toEqual(ALL_KEPT);
});

test.for(["db", "uploads"])("the server of %s loses power, and returns", SLOW, async (service) => {
  const server = await operator.serverOf(service);
  await operator.sh(`orch cluster transfer ${server.name}`);
  await visitors.during(async () => {
    await visitors.served();
    await server.powerOff();
    visitors.servers = lab.servers.filter((each) => each !== server);
    await visitors.served(["page"]);
    await server.powerOn();
    visitors.servers = lab.servers;
    await visitors.served();
  });
  expect(await visitors.audit()).toEqual(ALL_KEPT);
});
