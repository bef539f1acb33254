import { expect, test } from "vitest";
import { parseCompose } from "../../compose/job/parse.ts";
import { assert } from "../../lib/assert.ts";
import { jobPut, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { tokenCreate, withToken } from "../../test/fixtures/tokens.ts";
import type { Command, CommandOf } from "../command.ts";
import { taskId } from "../ids.ts";
import { refuseEntering } from "./deploy.ts";
import { FEATURE_LEVEL } from "../feature-level.ts";

const WISH = {
  entrypoint: null,
  command: ["sh"],
  environment: {},
  workingDir: null,
  user: null,
  hasTerminal: false,
};

/** A job whose service `web` has these keys. `rest` continues the map of services. */
function put(job: string, keys = "", rest = ""): CommandOf<"job-put"> {
  const text = `services:\n  web: {image: web, ${keys}}\n${rest}`;
  const read = parseCompose(text, { file: "f", defaultName: job, environment: {} });
  if (read.kind === "invalid") throw new Error(JSON.stringify(read.problems));
  return jobPut(job, ...read.spec.services);
}

function oneOff(job: string): CommandOf<"one-off-create"> {
  return { kind: "one-off-create", name: `${job}-web-run`, job, service: "web", wish: WISH };
}

class Pipeline extends TestCluster {
  readonly #token;

  constructor(grants: readonly string[] = [], jobs: readonly string[] = ["shop"]) {
    super();
    this.apply({
      kind: "cluster-init",
      clusterId: "c",
      joinSecret: "s",
      featureLevel: FEATURE_LEVEL,
    });
    this.admit("a");
    this.#token = tokenCreate("ci", { role: "deploy", jobs, grants });
    this.apply(this.#token);
  }

  /** Returns `done`, the missing grants, or else the code of the refusal. */
  readonly send = (command: Command): unknown => {
    const outcome = this.apply(command, null, withToken("ci"));
    if (outcome.kind !== "refused") return outcome.kind;
    return outcome.fault.details["grants"] ?? outcome.fault.code;
  };

  mayEnter(job: string, service = "web"): boolean {
    return refuseEntering(this.state, this.#token, this.task(job, service, 1)) === null;
  }

  runs(...commands: readonly Command[]): void {
    for (const command of commands) assert(this.apply(command).kind === "done", command.kind);
    this.settle();
  }
}

function verbs(job: string): readonly Command[] {
  return [
    { kind: "job-restart", job, service: null, ifVersion: null },
    { kind: "job-stop", job, service: null },
    { kind: "job-start", job, service: null },
    { kind: "job-scale", job, replicas: { web: 2 }, ifVersion: null },
    { kind: "job-rollback", job, to: 1, ifVersion: null },
    oneOff(job),
    put(job, "command: [b]"),
    { kind: "job-remove", job, force: true },
  ];
}

test("a token does all that a pipeline does to its own job, and nothing to another", () => {
  const cluster = new Pipeline();
  cluster.runs(put("shop"), put("bank"));
  const stops = ["shop", "bank"].map((job) => cluster.task(job, "web", 1).id);
  expect([cluster.mayEnter("shop"), cluster.mayEnter("bank")]).toEqual([true, false]);
  expect(
    [...stops, taskId("9-9")].map((task) => cluster.send({ kind: "task-stop", task })),
  ).toEqual(["done", "forbidden", "forbidden"]);
  const bank = cluster.state.jobs.get("bank");
  expect(new Set(verbs("shop").map(cluster.send))).toEqual(new Set(["done"]));
  expect(new Set(verbs("bank").map(cluster.send))).toEqual(new Set(["forbidden"]));
  expect(cluster.state.jobs.get("bank")).toBe(bank);
});

test("no grant permits a command that is not about a job", () => {
  const cluster = new Pipeline(["privileged", "secret=*", "volume=*"], ["*"]);
  const commands: Command[] = [
    { kind: "secret-put", name: "a", data: "", ifVersion: null },
    { kind: "service-put", job: "shop", service: serviceSpec("web"), ifIndex: 0 },
    { kind: "job-restore", spec: put("shop").spec, stopped: [], version: 1, origin: null },
    { kind: "volume-forget", volume: "shop_db", slot: null },
    { kind: "plan", actions: [] },
  ];
  expect(new Set(commands.map(cluster.send))).toEqual(new Set(["forbidden"]));
});

test("a refusal lists each missing grant with its places, and these grants are enough", () => {
  const keys = "privileged: true, ports: ['80:80'], x-orch: {domain: '*.example.com'}";
  const job = put("shop", keys, "  db: {image: db, pid: host}");
  const outcome = new Pipeline(["port=80"]).apply(job, null, withToken("ci"));
  expect(outcome).toMatchObject({
    fault: {
      code: "forbidden",
      message: expect.stringContaining(
        "privileged for web.privileged and db.pid; domain=*.example.com for web.x-orch.domain",
      ),
      hint: expect.stringContaining("`--allow privileged --allow 'domain=*.example.com'`"),
    },
  });
  expect(new Pipeline(["port=80", "privileged", "domain=*.example.com"]).send(job)).toBe("done");
});

test("a token with a wrong grant is not created", () => {
  const create = tokenCreate("x", { role: "deploy", jobs: ["a"], grants: ["host-path=srv"] });
  expect(new Pipeline().apply(create)).toMatchObject({ fault: { code: "invalid" } });
});

test("a token runs no code of its own in a job to which an admin has given more", () => {
  const cluster = new Pipeline();
  cluster.runs(put("shop", "", "  agent: {image: agent, privileged: true}"));
  const lack = ["privileged"];
  const expected = ["done", "done", "done", lack, lack, lack, lack, lack];
  expect(verbs("shop").map(cluster.send)).toEqual(expected);
  expect(cluster.send({ ...put("shop"), only: ["web"] })).toEqual(lack);
  cluster.settle();
  expect(cluster.mayEnter("shop")).toBe(false);
});

test("a power counts while a task still has it, and for a rollback to it", () => {
  const cluster = new Pipeline();
  cluster.runs(put("shop", "volumes: ['/etc:/a:ro']"), oneOff("shop"));
  cluster.apply(put("shop"));
  const lack = ["host-path=/etc:ro"];
  expect(cluster.send(put("shop", "command: [b]"))).toEqual(lack);
  cluster.runs({ kind: "job-stop", job: "shop", service: null });
  cluster.runs(put("shop"));
  cluster.now += 60_000;
  cluster.settle();
  expect(cluster.send({ kind: "job-rollback", job: "shop", to: 1, ifVersion: null })).toEqual(lack);
  expect([cluster.mayEnter("shop"), cluster.mayEnter("shop-web-run", "one-off")]).toEqual([
    true,
    false,
  ]);
  expect(cluster.send(put("shop", "", "  b: {image: b, volumes_from: [web]}"))).toEqual(lack);
  expect(cluster.send(put("shop", "command: [b]"))).toBe("done");
});

test("--only needs no grant for the domains and ports of the other services", () => {
  const cluster = new Pipeline();
  const job = put("shop", "x-orch: {domain: a.example}, ports: ['81:80']", "  db: {image: db}");
  cluster.runs(job);
  expect(cluster.send({ ...job, only: ["db"] })).toBe("done");
  expect(cluster.send({ ...job, only: ["web"] })).toEqual(["port=81", "domain=a.example"]);
  const probe = put("shop", "volumes: [/root:/a]", "  db: {image: db}");
  expect(cluster.send({ ...probe, only: ["db"] })).toEqual(["host-path=/root"]);
});

test("a one-off command belongs to its job, whatever its name is", () => {
  const cluster = new Pipeline([], ["shop-*", "own"]);
  cluster.runs(put("shop"), oneOff("shop"), put("own"), oneOff("own"));
  const may = (job: string) => cluster.mayEnter(`${job}-web-run`, "one-off");
  expect([may("shop"), may("own")]).toEqual([false, true]);
  const disguised = serviceSpec("web", { oneOff: { job: "shop", service: "web" } });
  const spelled = serviceSpec("web", { spelling: "{}" });
  const puts = [
    put("shop-web-run"),
    put("own-web-run"),
    jobPut("own", disguised),
    jobPut("own", spelled),
  ];
  expect(new Set(puts.map(cluster.send))).toEqual(new Set(["forbidden"]));
});

function withVolume(job: string, name: string, definition = ""): CommandOf<"job-put"> {
  return put(job, `volumes: [${name}:/a]`, `volumes: {${name}: {${definition}}}`);
}

test.each([
  ["", "done"],
  ["name: shop_other, external: true", "done"],
  ["name: '{{.Service.Name}}_data'", "done"],
  ["driver_opts: {type: tmpfs, device: tmpfs}", "done"],
  ["name: bank_db", ["volume=bank_db"]],
  ["external: true", ["volume=data"]],
  ["name: 'shop_{{.Service.Labels.a}}'", ["volume=shop_*"]],
  ["driver_opts: {type: nfs, o: 'ro,rbind', device: /etc}", ["host-path=/etc"]],
  ["driver_opts: {type: tmpfs, o: '{{.Service.Labels.a}}', device: /etc}", ["privileged"]],
  ["driver_opts: {type: ext4, device: /dev/sda}", ["privileged"]],
  ["driver_opts: {type: tmpfs, o: move, device: /mnt}", ["privileged"]],
  ["driver_opts: {type: tmpfs, o: move, device: mnt}", ["privileged"]],
  ["driver_opts: {type: none, o: 'bind,uid=5', device: /srv}", ["host-path=/srv"]],
  ["driver_opts: {type: overlay, o: 'lowerdir=/a, bind', device: /srv}", ["privileged"]],
  [`driver_opts: {type: overlay, o: 'a="b,bind,c"', device: /srv}`, ["privileged"]],
  ["driver: sshfs", ["driver=sshfs"]],
])("the volume {%s}", (definition, expected) => {
  expect(new Pipeline().send(withVolume("shop", "data", definition))).toEqual(expected);
});

const withNetwork = (job: string, name: string) =>
  put(job, `networks: [${name}]`, `networks: {${name}: {}}`);

test("a name that two jobs can spell belongs to the other job, also after its removal", () => {
  const cluster = new Pipeline([], ["a", "x_y"]);
  cluster.runs(withVolume("a_b", "c"), withVolume("x", "y_z"));
  expect(cluster.send(withVolume("a", "b_c"))).toEqual(["volume=a_b_c"]);
  expect(cluster.send(withNetwork("a", "b_default"))).toEqual(["network=a_b_default", "alias=web"]);
  expect(cluster.send(withVolume("x_y", "z"))).toEqual(["volume=x_y_z"]);
  cluster.runs({ kind: "job-remove", job: "a_b", force: true });
  expect(cluster.state.jobs.has("a_b")).toBe(false);
  expect(cluster.send(withVolume("a", "b_c"))).toEqual(["volume=a_b_c"]);
  expect(cluster.send(withVolume("a", "db_data"))).toBe("done");
});

test.each([withVolume, withNetwork])("no job gets a name that a token has had first", (make) => {
  for (const [own, name, other, rest] of [
    ["shop", "eu_db", "shop_eu", "db"],
    ["shop_eu", "db", "shop", "eu_db"],
  ] as const) {
    const cluster = new Pipeline([], [own]);
    const conflict = { fault: { code: "conflict", details: { job: other, holder: own } } };
    expect(cluster.send(make(own, name))).toBe("done");
    expect(cluster.apply(make(other, rest))).toMatchObject(conflict);
    const service = make(other, rest).spec.services[0] ?? serviceSpec("web");
    const single = { kind: "service-put", job: other, service, ifIndex: 0 } as const;
    expect(cluster.apply(single)).toMatchObject(conflict);
    // Its old task still has the name.
    cluster.settle();
    expect(cluster.send(put(own))).toBe("done");
    expect(cluster.apply(make(other, rest))).toMatchObject(conflict);
    expect(cluster.apply(make(other, `${rest}2`)).kind).toBe("done");
  }
  // No token tells these two jobs apart.
  new Pipeline([], ["shop*"]).runs(make("shop", "eu_db"), make("shop_eu", "db"));
  new Pipeline([], ["bank"]).runs(make("shop", "eu_db"), make("shop_eu", "db"));
});

test("a job may ask for the volume of a token's job by its name", () => {
  const cluster = new Pipeline();
  cluster.runs(withVolume("shop", "eu_db"));
  const outer = withVolume("shop_eu", "db", "name: shop_eu_db, external: true");
  expect(cluster.apply(outer).kind).toBe("done");
});

test.each([
  ["swarm", ["docker-socket"]],
  ["engine", "done"],
])("the label orch.docker-api=%s counts even without its field", (value, expected) => {
  const service = serviceSpec("web", { labels: { "orch.docker-api": value } });
  expect(new Pipeline().send(jobPut("shop", service))).toEqual(expected);
});

test("a job keeps its volume and its network when another job begins to use them", () => {
  const cluster = new Pipeline();
  const outer = "volumes: {shop_db: {external: true}}\nnetworks: {shop_default: {external: true}}";
  cluster.runs(withVolume("shop", "db"));
  cluster.runs(put("backup", "volumes: ['shop_db:/a:ro'], networks: [shop_default]", outer));
  expect(cluster.send(withVolume("shop", "db"))).toBe("done");
});

test("in a shared network, a service takes no name of another job or of the internet", () => {
  const cluster = new Pipeline(["network=proxy"]);
  const proxy = "networks: {proxy: {name: proxy}}";
  const member = (job: string, name: string, keys: string, top = proxy) =>
    put(job, "", `  ${name}: {image: a, ${keys}}\n${top}`);
  const alias = (name: string) => member("shop", "own", `networks: {proxy: {aliases: [${name}]}}`);
  cluster.runs(member("bank", "api", "networks: [proxy], container_name: vault"));
  const names = ["api", "Bank_api", "bank-api-2", "api.bank", "pay.example.com", "vault"];
  expect(names.map(alias).map(cluster.send)).toEqual(
    names.map((it) => [`alias=${it.toLowerCase()}`]),
  );
  expect(cluster.send(member("shop", "api", "networks: [proxy]"))).toEqual(["alias=api"]);
  expect(cluster.send(put("shop", "container_name: vault"))).toEqual(["alias=vault"]);
  const internal = "networks: {proxy: {name: proxy, internal: true}}";
  expect(cluster.send(member("shop", "own", "networks: [proxy]", internal))).toEqual([
    "privileged",
  ]);
  expect(cluster.send(alias("store"))).toBe("done");
  expect(cluster.send(put("shop", "hostname: api.bank"))).toBe("done");
});

const withRoute = (job: string, name: string) =>
  put(job, `expose: [80], x-orch: {domain: '${name}'}`);

test("a wildcard grant takes no requests from another job, but a grant of the name may", () => {
  const cluster = new Pipeline(["domain=*.a.com", "domain=*.b.com", "domain=bank.a.com/shop"]);
  cluster.runs(withRoute("bank", "bank.a.com"), withRoute("sites", "*.b.com"));
  const names = ["Shop.A.com", "bank.a.com/shop/x", "bank.a.com/login", "x.b.com", "a.com"];
  expect(names.map((name) => cluster.send(withRoute("shop", name)))).toEqual([
    "done",
    "done",
    ["domain=bank.a.com/login"],
    ["domain=x.b.com"],
    ["domain=a.com"],
  ]);
});

test("a token cannot give its job Swarm's meaning, whose ports pass all firewalls", () => {
  const origin = { kind: "docker-api" } as const;
  expect(new Pipeline().send({ ...put("shop"), origin })).toBe("forbidden");
});
