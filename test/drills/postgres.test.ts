import { expect, test } from "vitest";
import { assert } from "../../lib/assert.ts";
import type { Server } from "../fixtures/servers/server.ts";
import { testLab } from "../fixtures/servers/test-lab.ts";
import { Operator } from "../fixtures/shop/operator.ts";
import { outageOf } from "../fixtures/shop/outage.ts";
import { isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";

// Covers: examples/postgres/ examples/shop/compose.replicated state/tasks/active
// Covers: state/data/replicas conditions/active state/jobs/update-order
// Alone: health checks and visitors keep their rate, also on a slow machine.

/* The shop with examples/postgres, judged by what its visitors get. The tests run in order. */

const lab = await testLab({ servers: 4 });
const operator = await Operator.arrive(lab, { isReplicated: true });
const [first, spare] = [lab.servers.slice(0, 3), lab.server(4)];
const visitors = new Visitors(lab.laptop, first);
const SLOW = { timeout: 600_000 };
const SOON = { timeout: 240_000, interval: 1000 };
const ALL_KEPT = { lost: [], doubled: [], damaged: [] };
const EXAMPLE = "../postgres/compose.yaml";

/** Runs a program in a service's container on this server. */
function inside(server: Server, service: string, command: string): Promise<string> {
  return server.sh(
    `docker exec "$(docker ps --quiet --filter 'name=shop_${service}\\.')" ${command}`,
  );
}

/** What each replica on these servers says that it does, in alphabetical order. */
async function roles(servers: readonly Server[]): Promise<readonly string[]> {
  const query = `SELECT CASE WHEN pg_is_in_recovery()
    THEN (SELECT status FROM pg_stat_wal_receiver) ELSE 'primary' END`;
  const ask = (server: Server) => inside(server, "db", `psql -Atc "${query}"`).catch(String);
  return (await Promise.all(servers.map(ask))).toSorted();
}

async function healthyNodes(service: string): Promise<ReadonlySet<string | null>> {
  const tasks = await operator.tasks(service);
  return new Set(tasks.filter(({ healthy }) => healthy).map(({ nodeName }) => nodeName));
}

/** How many replicas of the database have passed their last health check, as orch sees it. */
async function trusted(): Promise<number> {
  const tasks = await operator.tasks("db");
  return tasks.filter(({ healthy, code }) => healthy && code !== "check-failed").length;
}

/** Waits until these servers could lose any one of them again. */
async function whole(servers: readonly Server[]): Promise<void> {
  await expect.poll(() => roles(servers), SOON).toEqual(["primary", "streaming", "streaming"]);
  for (const service of ["db", "db-etcd"])
    await expect
      .poll(() => healthyNodes(service), SOON)
      .toEqual(new Set(servers.map(({ name }) => name)));
}

/** Visitors order before, during and after `work`. Prints what they have noticed. */
async function whileSelling(what: string, work: () => Promise<void>): Promise<void> {
  const visits = await visitors.during(async () => {
    await visitors.served();
    await work();
    await visitors.served();
  });
  const { seconds, longestGapSeconds, failed, slow, visits: all } = outageOf(visits, "order");
  process.stderr.write(
    `${what}: at most ${longestGapSeconds.toFixed(1)} s between two confirmed orders. ` +
      `Of ${all} orders, ${failed} failed and ${slow} were slow, within ${seconds.toFixed(1)} s\n`,
  );
}

/** Each new primary begins a new timeline. */
async function timeline(): Promise<number> {
  const status = await inside(await operator.serverOf("db"), "db", "curl -s localhost:8008");
  return JSON.parse(status).timeline;
}

test("three empty replicas become one database, and the shop takes orders", SLOW, async () => {
  await operator.sh("orch node add root@s1 root@s2 root@s3");
  await operator.sh("orch ingress enable --install --internal-ca");
  expect(await operator.sh("orch run")).not.toMatch(/warning/i);
  await operator.sh("orch cert ca >/root/root.crt");
  const visits = await visitors.during(() => visitors.served());
  expect(visits.filter((visit) => !isConfirmed(visit))).toEqual([]);
  expect(await roles(first)).toEqual(["primary", "streaming", "streaming"]);
});

test("the application can neither reach etcd nor give Patroni orders", SLOW, async () => {
  const [etcd] = await operator.tasks("db-etcd");
  const curl = "curl --silent --max-time 3 --output /dev/null --write-out '%{http_code}'";
  const status = async (service: string, request: string) =>
    inside(await operator.serverOf(service), service, `${curl} ${request} || true`);
  expect(await status("db", `${etcd?.address}:2379/version`)).toBe("200");
  expect(await status("worker", `${etcd?.address}:2379/version`)).toBe("000");
  expect(await status("worker", "db:8008/restart --data {}")).toBe("401");
});

test.for([
  ["loses power", (each: Server) => each.powerOff(), (each: Server) => each.powerOn()],
  ["is cut off", (each: Server) => each.cut(), (each: Server) => each.heal()],
] as const)("the primary's machine %s, and returns", SLOW, async ([fault, begin, end]) => {
  const server = await operator.serverOf("db");
  await whileSelling(`The primary's machine ${fault}`, async () => {
    await begin(server);
    visitors.servers = first.filter((each) => each !== server);
    await visitors.served(["order"]);
    await end(server);
    // Once orch calls the replicas well, they must be so. The old primary may need a rewind.
    await expect.poll(trusted, SOON).toBe(3);
    expect(await roles(first)).toEqual(["primary", "streaming", "streaming"]);
    await whole(first);
    visitors.servers = first;
  });
  expect(await visitors.audit()).toEqual(ALL_KEPT);
});

test("the next primary is cut off while the former one copies from it", SLOW, async () => {
  const former = await operator.serverOf("db");
  await whileSelling("A second machine is cut off", async () => {
    // Without this file, the replica copies the whole database when it returns.
    await inside(former, "db", "sh -c 'cd /data/postgres/global; rm pg_control; sync .'");
    await former.powerOff();
    visitors.servers = first.filter((each) => each !== former);
    await visitors.served(["order"]);
    const next = await operator.serverOf("db");
    const ask = (query: string) => inside(next, "db", `psql -Atc "${query}"`);
    // A copy begins with a checkpoint, so it lasts until the cut.
    const pid = await ask("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'");
    await inside(next, "db", `sh -c 'kill -STOP ${pid}'`);
    await former.powerOn();
    await expect
      .poll(() => ask("SELECT count(*) FROM pg_stat_progress_basebackup"), SOON)
      .toBe("1");
    await expect.poll(async () => (await healthyNodes("db-etcd")).size, SOON).toBe(3);
    next.cut();
    await inside(next, "db", `sh -c 'kill -CONT ${pid}'`);
    visitors.servers = first.filter((each) => each !== next);
    await visitors.served(["page", "order"]);
    next.heal();
    await whole(first);
    visitors.servers = first;
  });
  expect(await visitors.audit()).toEqual(ALL_KEPT);
});

test("pages are served while the database keeps all orders waiting", SLOW, async () => {
  const primary = await operator.serverOf("db");
  const ask = (query: string) => inside(primary, "db", `psql -Atc "${query}"`);
  const sleeper = "FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
  const lock = ask("BEGIN; LOCK orders; SELECT pg_sleep(120)").catch(String);
  await expect.poll(() => ask(`SELECT count(*) ${sleeper}`), SOON).toBe("1");
  // These are more than the threads of both replicas, so the first answer is a refusal.
  const orders = Array.from({ length: 60 }, () => visitors.visit("order"));
  const [order, page] = [await Promise.race(orders), await visitors.visit("page")];
  await ask(`SELECT pg_terminate_backend(pid) ${sleeper}`);
  await Promise.all([lock, ...orders]);
  expect([order.status, page.status]).toEqual([503, 200]);
});

test("a standby that does not stream is a warning, and holds back a reboot", SLOW, async () => {
  await whole(first);
  const primary = await operator.serverOf("db");
  const [broken, other] = first.filter((each) => each !== primary);
  assert(broken !== undefined && other !== undefined, "there are two standbys");
  const replica = async () =>
    (await operator.tasks("db")).find((each) => each.nodeName === broken.name);
  const before = await replica();
  const status = () => operator.sh("orch status || true");
  const plan = () => operator.sh(`orch node reboot ${other.name} --plan || [ $? = 2 ]`);
  // The primary ends the connection of a receiver that is frozen.
  const receiver = await inside(broken, "db", "psql -Atc 'SELECT pid FROM pg_stat_wal_receiver'");
  await inside(broken, "db", `sh -c 'kill -STOP ${receiver}'`);
  await expect.poll(status, SOON).toContain("shop.db has 1 replica that could not take over");
  expect(await plan()).toContain(`waits for ${before?.slot} to be healthy`);
  await inside(broken, "db", `sh -c 'kill -CONT ${receiver}'`);
  await expect.poll(status, SOON).not.toContain("could not take over");
  await expect.poll(plan, SOON).not.toContain("cannot reboot");
  expect(await replica()).toMatchObject({ id: before?.id, attempts: before?.attempts });
});

test("an update of the database and the shop changes the primary once", SLOW, async () => {
  const before = await timeline();
  await operator.sh(`echo "ALTER TABLE orders ADD note text" >app/migrations/002-note.sql
    sed -i 's/keep_size: 4GB/keep_size: 5GB/; s/retention", "1h/retention", "2h/' ${EXAMPLE}`);
  await whileSelling("An update", async () => {
    await operator.sh("orch run");
  });
  expect(await visitors.audit()).toEqual(ALL_KEPT);
  expect(await timeline()).toBe(before + 1);
  for (const server of first)
    expect(await inside(server, "db", "psql -Atc 'SHOW max_slot_wal_keep_size'")).toBe("5GB");
  expect((await visitors.list("/orders")).at(0)).toMatchObject({ note: null });
});

test("the primary's machine never returns, and a spare takes its replicas", SLOW, async () => {
  await operator.sh(`orch node add root@s4; orch volume move shop_uploads s4
    sed -i 's/after: 10m/after: 10s/' ${EXAMPLE}; orch run`);
  const server = await operator.serverOf("db");
  const others = first.filter((each) => each !== server);
  await whileSelling("The primary's machine never returns", async () => {
    await server.powerOff();
    visitors.servers = others;
    await whole([...others, spare]);
  });
  expect(await visitors.audit()).toEqual(ALL_KEPT);
  const count = "psql -Atc 'SELECT count(*) FROM orders'";
  const { length } = await visitors.list("/orders");
  await expect.poll(() => inside(spare, "db", count), SOON).toBe(String(length));
});
