import { expect, test } from "vitest";
import { allRows, service, task } from "../../test/fixtures/named-rows.ts";
import { nodeId, taskId } from "../ids.ts";
import { Directory } from "./directory.ts";
import { Names } from "./names.ts";

const shared = (...aliases: string[]) => ({ networks: [{ key: "shared", aliases }] });
const web = task("shop.web", "web", { networks: ["shop_default", "shared"] });
const blog = task("blog.web", "blog");
const ROWS = [
  web,
  blog,
  service("shop.db", "db", { networks: [{ key: "shop_default", aliases: ["Postgres"] }] }),
  task("shop.db", "db1", { hostname: "pg-1", name: "shop_db.1.abc" }),
  task("shop.db", "db2", { slot: 2 }),
  task("shop.db", "db3", { slot: 3, state: "unready" }),
  task("shop.db", "db4", { slot: 4, state: "draining" }),
  task("shop.db", "db5", { slot: 5, node: nodeId("dead") }),
  task("shop.db", "db6", { slot: 6, networks: ["shop_old"] }),
  service("shop.Api.v2", "api"),
  service("shop.cache", "cache", { isDnsrr: true }),
  task("shop.cache", "cache1"),
  service("blog.db", "blog-db"),
  service("other.db", "other-db", shared("tasks.db", "pg-1", "orch.internal", "pool")),
  service("other.mail", "mail", shared("pool")),
];

function namesAfter(...updates: (typeof ROWS)[]): Names {
  const directory = new Directory();
  const names = new Names(directory, "node");
  for (const rows of updates)
    names.follow(directory.apply(allRows(rows), true), new Set([nodeId("dead")]));
  return names;
}

const CASES: [string, string[] | null][] = [
  ["db DB. db.shop shop_db postgres db.shop_default", ["db"]],
  ["tasks.db tasks.shop_db tasks.db.shop tasks.postgres", ["db1", "db2"]],
  ["1.db 1.db.shop shop-db-1 shop_db_1 pg-1 shop_db.1.abc shop_db.1.abc.shop_default", ["db1"]],
  ["3.db shop-db-3", ["db3"]],
  ["4.db", ["db4"]],
  ["6.db 9.db tasks.api.v2", []],
  ["api.v2 api.v2.shop", ["api"]],
  ["cache", ["cache1"]],
  ["db.other other_db", ["other-db"]],
  ["pool", ["other-db", "mail"]],
  ["db.blog blog_db blog-web-1 tasks.db.blog db.example.com tasks. .", null],
];

test.each(CASES)("the names %s give %j, and nothing once their rows are gone", (list, wanted) => {
  const earlier = ROWS.map((row) => ({ ...row, address: "old" }));
  for (const name of list.split(" ")) {
    expect(namesAfter(earlier, ROWS).resolve(web, name)).toEqual(wanted);
    expect(namesAfter(ROWS, []).resolve(web, name)).toBeNull();
  }
});

test("each job has its own db, and no alias hides the node", () => {
  expect(namesAfter(ROWS).resolve(blog, "db")).toEqual(["blog-db"]);
  expect(namesAfter(ROWS).resolve(web, "orch.internal")).toEqual(["node"]);
});

test("a starting caller also finds itself and the tasks that are not healthy yet", () => {
  const caller = task("shop.db", "db7", { slot: 7, state: "waiting" });
  const found = namesAfter([...ROWS, caller]).resolve(caller, "tasks.db");
  expect(found).toEqual(["db1", "db2", "db3", "db7"]);
});

test.each(["db", "db.shop", "shop_db", "postgres", "db.shop_default"])(
  "a task finds itself first under the name %s of its service, and not the task that it replaces",
  (name) => {
    const caller = task("shop.db", "new", { slot: 2, state: "waiting" });
    const names = namesAfter([...ROWS, caller]);
    expect(names.resolve(caller, name)).toEqual(["new", "db1", "db3"]);
    for (const own of ["2.db", "shop-db-2"]) expect(names.resolve(caller, own)).toEqual(["new"]);
    expect(names.resolve(web, name)).toEqual(["db"]);
  },
);

test("a task finds itself first under a name that it shares with another service", () => {
  const caller = task("other.mail", "mail1", { networks: ["shared"] });
  expect(namesAfter([...ROWS, caller]).resolve(caller, "pool")).toEqual(["mail1", "other-db"]);
});

test.for([
  [["serving", "unready"], ["0"], ["0"]],
  [["draining", "unready"], ["1"], ["1"]],
  [["draining", "waiting"], ["0"], ["0"]],
  [["waiting"], [], ["0"]],
] as const)("a healthy caller finds tasks of one slot that are %j", ([states, ofAll, ofSlot]) => {
  const tasks = states.map((state, n) => task("shop.cache", `${n}`, { state, hostname: `h${n}` }));
  const names = namesAfter([web, service("shop.cache", "cache", { isDnsrr: true }), ...tasks]);
  for (const name of ["cache", "tasks.cache"]) expect(names.resolve(web, name)).toEqual(ofAll);
  for (const name of ["1.cache", "shop-cache-1"]) expect(names.resolve(web, name)).toEqual(ofSlot);
  for (const { address } of tasks) expect(names.resolve(web, `h${address}`)).toEqual([address]);
});

test.each(["db", "db2", "other-db"])("the name of the address %s leads back to it", (address) => {
  const names = namesAfter(ROWS);
  expect(names.resolve(web, names.nameOf(web, address) ?? "")).toEqual([address]);
  expect(names.nameOf(blog, address)).toBeNull();
});

test.for([
  ["has a template", { hostname: "mq-1" }, [], "mq-1"],
  ["is a name of its dnsrr service", { hostname: "pool" }, [], "pool"],
  ["is a name of its service's address", { hostname: "db" }, [], "shop-mq-1"],
  ["is shared by the replicas", { hostname: "pool" }, ["pool"], "shop-mq-1"],
  ["is made by orch", { hostname: "mq-4k-0", task: taskId("4k-0") }, [], "shop-mq-1"],
] as const)("the address of a task whose host name %s has a name that leads back", (row) => {
  const [, more, others, wanted] = row;
  const networks = [{ key: "shop_default", aliases: ["pool"] }];
  const names = namesAfter([
    web,
    service("shop.db", "db"),
    service("shop.mq", "mq", { isDnsrr: true, networks }),
    task("shop.mq", "mq1", more),
    ...others.map((hostname) => task("shop.mq", "mq2", { slot: 2, hostname })),
  ]);
  expect(names.nameOf(web, "mq1")).toBe(wanted);
  expect(names.resolve(web, wanted)).toEqual(["mq1"]);
});

test("a task that replaces another has a name that leads back to it, not to the old one", () => {
  const next = task("shop.db", "new", { state: "unready", name: "shop_db.1.new" });
  const names = namesAfter([...ROWS, next]);
  expect(names.nameOf(web, "new")).toBe("shop_db.1.new");
  expect(names.resolve(web, "shop_db.1.new")).toEqual(["new"]);
});

test("an address belongs to the live task, not to a lost one", () => {
  const lost = task("blog.web", "web", { state: "unknown" });
  expect(namesAfter([lost, web]).taskAt("web")).toBe(web);
  expect(namesAfter([web, lost], [web]).taskAt("web")).toBe(web);
});

test.each([
  ["other_db:SQL", "sql", ["other-db"]],
  ["Other_db:db", "db", ["other-db"]],
  ["other-db-1:sql", "sql", ["other1"]],
  ["other_db", "other_db", ["other-db"]],
  ["blog_db:sql", "sql", null],
  ["sql:sql", "sql", null],
])("with the external link %s, the name %s gives %j", (link, name, wanted) => {
  const names = namesAfter([...ROWS, task("other.db", "other1", { networks: ["shared"] })]);
  expect(names.resolve({ ...web, links: [link] }, name)).toEqual(wanted);
  expect(names.resolve(web, "sql")).toBeNull();
});
