import { expect, test } from "vitest";
import { assignmentChange } from "../../runtime/worker/assignment.ts";
import { cloneCreate, specOf } from "../../test/fixtures/clone-scenes.ts";
import { idOf, jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { DataCluster, DB, db, MOUNT, named } from "../../test/fixtures/data-cluster.ts";
import { tokenCreate, withToken } from "../../test/fixtures/tokens.ts";
import { present } from "../../lib/assert.ts";
import type { Command } from "../command.ts";
import { ordersOf } from "../data/orders.ts";
import { snapshotsOf } from "../job-snapshots/snapshots.ts";
import type { ServiceSpec, VolumeSpec } from "../spec.ts";
import type { Task } from "../tasks/task.ts";
import { refuseEntering } from "./deploy.ts";

const HOME = "/var/lib/orch-data/blog";
const HASH = `sha256:${"0".repeat(64)}`;
const KEEP = { last: 1, daily: 0, weekly: 0, monthly: 0 };
const OLD_GRANTS = ["snapshots", "volume=*", "domain=*", "privileged"];

function bind(source: string, readOnly = false): VolumeSpec {
  return { kind: "bind", source, target: `/in${source}`, ...MOUNT, readOnly };
}

function web(...paths: readonly string[]): ServiceSpec {
  const volumes = paths.map((path) => ({ ...bind(`${HOME}/${path}`), relative: `./${path}` }));
  return serviceSpec("web", { volumes });
}

/** The job `j` has a volume. The token `ci` is for it, and for `blog*`. */
class Site extends DataCluster {
  readonly #token;

  constructor(grants: readonly string[] = ["site"]) {
    super(db());
    this.#token = tokenCreate("ci", { role: "deploy", jobs: ["j", "blog*"], grants });
    this.apply(this.#token);
    const target = { name: "far", repository: "/far", everyMs: null, keep: KEEP };
    this.apply({ kind: "backup-target-put", target });
  }

  /** Returns `done`, or the refusal's message and hint. */
  send(command: Command): string {
    const outcome = this.apply(command, null, withToken("ci"));
    if (outcome.kind === "refused") return `${outcome.fault.message}. ${outcome.fault.hint}`;
    return outcome.kind;
  }

  deploy(...services: readonly ServiceSpec[]): string {
    const answer = this.send(jobPut("blog", ...services));
    this.run();
    return answer;
  }

  entering(task: Task): string {
    return refuseEntering(this.state, this.#token, task)?.hint ?? "done";
  }

  get confinement(): string | undefined {
    const task = this.task("blog", "web", 1);
    const node = present(this.state.nodes.get(task.node ?? idOf("")), "it is placed");
    const [told] = assignmentChange(new Map(), node, [task], this.state)?.upsert ?? [];
    const { confinement } = told?.container ?? {};
    const trusted = confinement?.trusted?.map((path) => path.slice(HOME.length)) ?? [];
    return confinement && [confinement.isApart ? "apart" : "links", ...trusted].join(" ");
  }
}

const COPY: Command = {
  kind: "data-request",
  request: { kind: "copy", ...DB },
  isScheduled: false,
};
const BACKUP: Command = { kind: "job-backup", job: "j", target: null };
const WISH = { entrypoint: null, command: ["sh"], environment: {}, workingDir: null, user: null };
const ONE_OFF: Command = {
  kind: "one-off-create",
  name: "once",
  job: "blog",
  service: "web",
  wish: { ...WISH, hasTerminal: false },
};
const SEEDED: ServiceSpec = {
  ...web("uploads", "data/db"),
  seeds: [{ source: "./uploads", path: `${HOME}/uploads`, content: HASH, fingerprint: HASH }],
};
const CLOCK = serviceSpec("web", {
  volumes: [bind("/etc/localtime", true), bind("/etc/timezone", true)],
});

test("the grant covers the job's home and the time zone, and confines the job's tasks", () => {
  for (const service of [SEEDED, web("."), CLOCK]) expect(new Site().deploy(service)).toBe("done");
  const site = new Site();
  site.deploy(SEEDED);
  expect([site.confinement, site.entering(site.task("blog", "web", 1))]).toEqual(["apart", "done"]);
});

const WORDPRESS = `services:
  db: { image: "mariadb:10.5", restart: always, volumes: ["db:/var/lib/mysql"] }
  wordpress:
    image: wordpress:6
    restart: always
    depends_on: [db]
    x-orch: { domain: [blog.test, { name: www.blog.test, redirect: blog.test }] }
    volumes:
      - html:/var/www/html
      - ${HOME}/uploads:/var/www/html/wp-content/uploads
      - /etc/localtime:/etc/localtime:ro
volumes: { db: , html: }`;

test("with its domains, the grant is enough for WordPress and its clone", () => {
  const site = new Site(["site", "domain=blog.test", "domain=*.blog.test"]);
  const { services } = specOf("blog", WORDPRESS);
  expect(site.deploy(...services)).toBe("done");
  const wish = { of: "blog", name: "blog-stage", domain: "stage.blog.test" };
  const create = cloneCreate(site.state, { ...wish, allowed: ["outbound"] });
  expect(site.send(create)).toBe("done");
  expect(site.send({ kind: "clone-remove", job: wish.name })).toBe("done");
});

test("a token without the grant gains nothing, and is told the flag", () => {
  const site = new Site(OLD_GRANTS);
  for (const answer of [
    site.deploy(SEEDED),
    site.deploy(CLOCK),
    site.send(COPY),
    site.send(BACKUP),
  ])
    expect(answer).toContain("adding `--allow site` to");
  expect(new Site([]).send({ kind: "snapshot-remove", job: "j", id: 1 })).toContain("--allow site");
});

test("the grant of a path in the home works as before, also through links", () => {
  const site = new Site([`host-path=${HOME}/a`, `host-path=${HOME}/a/b`]);
  expect([site.deploy(web("a", "a/b")), site.confinement]).toEqual(["done", undefined]);
});

test("an admin's nested folders may run together, but the token cannot enter them", () => {
  const site = new Site();
  site.deploy(web("c"));
  site.put("blog", web("a", "a/b"));
  site.run();
  site.wait(60_000);
  expect(site.confinement).toBe("links");
  expect(site.entering(site.task("blog", "web", 1))).toContain("could leave a link");
});

test("an admin's folders may be links, until a task could have replaced them", () => {
  const site = new Site();
  site.put("blog", web("a/b", "c"));
  site.run();
  expect(site.confinement).toBeUndefined();
  const after = (...paths: readonly string[]): string | undefined => {
    expect(site.deploy(web(...paths))).toBe("done");
    site.wait(60_000);
    return site.confinement;
  };
  expect(after("c", "a/b")).toBeUndefined();
  expect(after("c", "d")).toBe("apart /c /a/b");
  expect(after("a")).toBe("apart /c");
  after();
  expect(after("a/b")).toBe("apart /c");
});

test("a rollback confines the job too, and so its one-off commands and clones", () => {
  const site = new Site();
  for (const service of [web("a/b"), web(), web("a"), web()]) {
    site.put("blog", service);
    site.run();
    site.wait(60_000);
  }
  const to = site.state.versionsOf("blog")[0]?.version ?? 0;
  expect(site.send({ kind: "job-rollback", job: "blog", to, ifVersion: null })).toBe("done");
  site.run();
  site.apply(ONE_OFF);
  site.apply(cloneCreate(site.state, { of: "blog", name: "stage", allowed: ["outbound"] }));
  for (const job of ["blog", "once", "stage"])
    expect(site.state.jobs.get(job)?.confinement).toEqual({ trusted: [] });
});

test.each([
  bind("/var/lib/orch-data"),
  bind("/var/lib/orch-data/blog2/uploads"),
  bind("/var/lib/orch-data/.orch-store"),
  bind(`${HOME}/../shop`),
  bind(`${HOME}/a/../b`),
  bind(`${HOME}/{{.Task.Slot}}`),
  bind("/etc/localtime"),
  bind("/etc/localtime/..", true),
  { ...bind("/etc/localtime", true), selinux: "Z" as const },
  { ...bind(`${HOME}/a`), propagation: "rshared" as const },
  { ...named("a"), driver: { name: "local", options: { o: "bind", device: `${HOME}/a` } } },
])("the grant does not cover %j", (mount) => {
  const answer = new Site().deploy(serviceSpec("web", { volumes: [mount] }));
  expect(answer).toMatch(/--allow '?(?:host-path=|privileged)/);
});

const NESTED = `does not cover ${HOME}/a/b together with ${HOME}/a,`;

test("folders that lie in each other are refused, however they are written or shared out", () => {
  const reader = serviceSpec("proxy", { volumes: [bind(`${HOME}//a/./b/`, true)] });
  const seeds = [{ source: "./a", path: `${HOME}/a`, content: HASH, fingerprint: HASH }];
  expect(new Site().deploy(web("a", "a/b"))).toContain(NESTED);
  expect(new Site().deploy(web("a"), reader)).toContain(NESTED);
  expect(new Site().deploy({ ...web("a/b"), seeds })).toContain(NESTED);
  expect(new Site(["site", `host-path=${HOME}/a`]).deploy(web("a", "a/b"))).toContain(NESTED);
  expect(new Site().deploy(web("a", "ab", "a-b/c"))).toBe("done");
  expect(new Site([]).deploy(web("a", "a/b"))).not.toContain("--allow site");
});

test.each([
  ["a", "a/b"],
  ["a/b", "a"],
])("%s gives way to %s only after its tasks have ended, also in a rollback", (first, second) => {
  const site = new Site();
  site.deploy(web(first));
  expect(site.deploy(web(second))).toContain(NESTED);
  expect(site.send(jobPut("blog", web()))).toBe("done");
  expect(site.send(jobPut("blog", web(second)))).toContain(NESTED);
  site.run();
  site.wait(60_000);
  expect(site.deploy(web(second))).toBe("done");
  const to = site.state.versionsOf("blog")[0]?.version ?? 0;
  expect(site.send({ kind: "job-rollback", job: "blog", to, ifVersion: null })).toContain(NESTED);
});

test("a one-off command keeps its folder until it ends", () => {
  const site = new Site();
  site.deploy(web("a"));
  expect(site.send(ONE_OFF)).toBe("done");
  site.deploy(web());
  site.wait(60_000);
  expect(site.deploy(web("a/b"))).toContain(NESTED);
  site.report(site.task("once", "one-off", 1), "stopped");
  expect(site.deploy(web("a/b"))).toBe("done");
});

test("the files of a task that has ended cannot be copied", () => {
  const site = new Site();
  site.deploy(web("a/b"));
  site.send({ kind: "job-stop", job: "blog", service: null });
  site.run();
  expect(site.entering(site.task("blog", "web", 1))).toContain("a task that has ended");
});

test("the grant restores and deletes snapshots, but none with a folder around a present one", () => {
  const site = new Site();
  site.deploy(web("a"));
  expect(site.send({ kind: "snapshot-create", job: "blog" })).toBe("done");
  site.run();
  const id = present(snapshotsOf(site.state, "blog")[0], "it was taken").id;
  const restore = { kind: "snapshot-restore", job: "blog", id, ifVersion: null } as const;
  expect(site.send({ ...restore, shared: [] })).toBe("done");
  site.run();
  site.deploy(web());
  site.wait(60_000);
  expect(site.deploy(web("a/b"))).toBe("done");
  expect(site.send({ ...restore, shared: [] })).toContain(NESTED);
  expect(site.send({ kind: "snapshot-remove", job: "blog", id })).toBe("done");
});

test("the grant copies and backs up the job's own data, and moves none", () => {
  const site = new Site();
  site.put("bank", db());
  site.run();
  expect([site.send(COPY), site.send(BACKUP)]).toEqual(["done", "done"]);
  expect(site.send(BACKUP)).toContain("is in progress");
  site.run();
  expect([...site.state.dataOperations.values()]).toMatchObject([
    { request: { kind: "copy", ...DB }, phase: "done" },
    { request: { kind: "backup", target: "far", ...DB }, phase: "done" },
  ]);
  for (const volume of ["bank_db", "bank_none"]) {
    const request = { kind: "copy", volume, slot: 1 } as const;
    expect(site.send({ ...COPY, request })).toContain(`jobs have no volume "${volume}"`);
  }
  expect(site.send({ ...BACKUP, job: "bank" })).toContain('not for the job "bank"');
  const move = { kind: "move", ...DB, node: idOf("b"), paths: [] } as const;
  expect(site.send({ ...COPY, request: move })).toContain("may not make this change");
});

test("the backup of one job, and the state after it, are extra", () => {
  const site = new Site();
  const state: Command = { ...COPY, request: { kind: "state-backup", target: "far" } };
  const round: Command = { kind: "backup-round", target: "far", isScheduled: false };
  const extras = [round, BACKUP, state, round].map((command) => {
    site.now += 10_000;
    site.apply(command);
    site.run("upload");
    const orders = [...site.state.nodes.keys()].flatMap((node) => ordersOf(site.state, node));
    site.run();
    return orders.flatMap((order) => (order.kind === "upload" ? order.isExtra === true : []));
  });
  expect(extras).toEqual([[false], [true], [true], [false]]);
});

test("a token cannot pause another job that shares its volume", () => {
  const site = new Site();
  const volume = { kind: "named", name: "db", target: "/db", driver: null, ...MOUNT } as const;
  site.put("bank", db({ volumes: [{ ...volume, engineName: "j_db" }] }));
  site.run();
  for (const command of [COPY, BACKUP]) expect(site.send(command)).toContain("not only its own");
});

test("the backup of one job gives way to a round that is due, and needs data and a target", () => {
  const site = new Site();
  site.deploy(web());
  expect(site.send({ ...BACKUP, job: "blog" })).toContain("has no data for a backup target");
  expect(site.send({ ...BACKUP, target: "near" })).toContain('no backup target "near"');
  const target = { name: "far", repository: "/far", everyMs: 60_000, keep: KEEP };
  site.apply({ kind: "backup-target-put", target });
  expect(site.send(BACKUP)).toContain("is about to begin");
});
