import { beforeAll, expect, test } from "vitest";
import { on, server } from "../fixtures/machine-image.ts";
import { testMachines } from "../fixtures/test-machines.ts";

/* The essentials of the overlay. Its faults are in test/drills/. Later tests use earlier jobs. */

const machines = testMachines(2);
const [one, two, client] = [machines.at(1), machines.at(2), machines.client];

beforeAll(async () => {
  await machines.start();
  await machines.form(1);
});

test("a container reaches a machine that joins later, without a restart", async () => {
  await one.put("shop", {
    services: { web: server(one, { ports: ["8080:80"] }), db: server(two) },
  });
  const web = await machines.container("shop.web");
  await two.join(one);
  const db = await machines.container("shop.db");
  await expect.poll(() => web.fetch("db")).toBe(`shop.db on m2 to ${web.address}`);
  await expect.poll(() => db.fetch("web")).toBe(`shop.web on m1 to ${db.address}`);
  expect((await machines.container("shop.web")).pid).toBe(web.pid);
});

test("a service has one address, and its tasks have their own", async () => {
  const [web, db] = [await machines.container("shop.web"), await machines.container("shop.db")];
  const [address = ""] = await web.lookup("db");
  expect(address).not.toBe(db.address);
  for (const name of ["db.shop", "shop_db"]) expect(await web.lookup(name)).toEqual([address]);
  for (const name of ["tasks.db", "1.db"]) expect(await web.lookup(name)).toEqual([db.address]);
  const hostname = await db.sh("hostname");
  expect(await web.lookup(hostname)).toEqual([db.address]);
  for (const caller of [web, db, one, two])
    await expect.poll(() => caller.fetch(address)).toContain("shop.db on m2");
});

test("every node answers a published port, and the task sees the client's address", async () => {
  for (const { host } of [one, two])
    await expect.poll(() => client.fetch(`${host}:8080`)).toBe(`shop.web on m1 to ${client.host}`);
});

test("two jobs with the same names meet neither by name nor by address", async () => {
  await one.put("blog", { services: { web: server(one), db: server(two) } });
  const blog = await machines.container("blog.web");
  const [web, db] = [await machines.container("shop.web"), await machines.container("shop.db")];
  await expect.poll(() => blog.fetch("db")).toContain("blog.db on m2");
  for (const name of ["db.shop", "shop_db"]) expect(await blog.lookup(name)).toEqual([]);
  const addresses = [web.address, db.address, ...(await web.lookup("db"))];
  for (const address of addresses) await expect.poll(() => web.fetch(address)).toContain("shop.");
  const answers = addresses.map((address) => blog.fetch(address).catch(() => null));
  expect(await Promise.all(answers)).toEqual([null, null, null]);
});

test("only a service with the label reads the metrics of the cluster", async () => {
  const deploy = { ...on(two), labels: { "orch.metrics": "read" } };
  await one.put("watch", { services: { reader: server(two, { deploy }) } });
  const url = "orch.internal:7355/metrics/cluster";
  const reader = await machines.container("watch.reader");
  await expect
    .poll(() => reader.fetch(url))
    .toContain('orch_service_healthy_tasks{job_name="shop",service="db",kind="service"} 1');
  await expect((await machines.container("shop.db")).fetch(url)).rejects.toThrow("403");
});
