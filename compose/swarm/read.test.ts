import { expect, test } from "vitest";
import { aliasesIn, networkKeys } from "../../state/overlay/networks.ts";
import { hasSameTasks } from "../../state/services/service-change.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { swarmNodeId } from "../../state/swarm/ids.ts";
import { STACK_LABEL } from "../../state/swarm/names.ts";
import { idOf, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { webOf } from "../../test/fixtures/compose.ts";
import { dockerRequest } from "../../test/fixtures/docker-api.ts";
import { listedReferences } from "../../test/fixtures/references.ts";
import { referencesOf } from "../../node/api/docker/references.ts";
import { errorAnswer } from "./errors.ts";
import { examineSpec, type ReadService, readSpec } from "./read.ts";
import type { References } from "./references.ts";
import { showSpec, withDefaults } from "./show.ts";
import { valueAt, withValue } from "./table.ts";
import { spelledSpec } from "./spelling.ts";

type Values = Readonly<Record<string, unknown>>;

const THINGS: References = listedReferences(
  ["shop_default", "host", "ingress"].map((name) => ({ id: `id-${name}`, name })),
  { config: [], secret: [{ id: "1", name: "other_key", job: "other" }] },
);
const SOCKET = { Source: "/var/run/docker.sock", Target: "/var/run/docker.sock" };

/** In a path, `T.` stands for the task's template, and `C.` for its container. */
function longPath(path: string): string {
  return path.replace(/^C\./, "T.ContainerSpec.").replace(/^T\./, "TaskTemplate.");
}

function bodyWith(
  values: Values,
  base: unknown = { Name: "web", TaskTemplate: { ContainerSpec: { Image: "nginx" } } },
): unknown {
  return Object.entries(values).reduce(
    (all, [path, value]) => withValue(all, longPath(path), value),
    base,
  );
}

function create(cluster: TestCluster, values: Values): ReadService {
  const read = readSpec(referencesOf(cluster.state), bodyWith(values), null);
  const { job, service } = read;
  expect(cluster.apply({ kind: "service-put", job, service, ifIndex: 0 }).kind).toBe("done");
  return read;
}

function update(spec: ServiceSpec, values: Values): ServiceSpec {
  const body = bodyWith(values, showSpec(THINGS, "shop", spec));
  return readSpec(THINGS, body, { job: "shop", spec, minor: 54 }).service;
}

function refusalsOf(values: Values): readonly string[] {
  const examined = examineSpec(THINGS, bodyWith(values), null);
  const refusals = examined.kind === "refused" ? examined.refusals : [];
  return refusals.map(({ fault }) => Object.values(errorAnswer(fault)).join(" "));
}

const PORT = { TargetPort: 80, PublishedPort: 80 };

test.each<[string, unknown, RegExp]>([
  ["Name", "a.b", /^400 .* name must be valid as a DNS name component$/],
  ["Name", "a".repeat(64), /^400 .* name must be 63 characters or fewer$/],
  ["Mode", { Global: {}, Replicated: {} }, /^400 must specify only one service mode$/],
  ["Mode.Replicated.Replicas", "1", /^400 .*Mode.Replicated.Replicas/],
  ["UpdateConfig.Order", "x", /^400 unrecognized update order x$/],
  ["EndpointSpec.Ports", [PORT, PORT], /^400 .* duplicate published ports provided$/],
  ["EndpointSpec", { Mode: "dnsrr", Ports: [PORT] }, /can't be used with dnsrr mode$/],
  ["EndpointSpec.Ports", [{ ...PORT, Protocol: "sctp" }], /^501 .*sctp/],
  ["Networks", [{ Target: "gone" }], /network gone not found$/],
  ["T.Networks", [{ Target: "ingress" }], /cannot be explicitly attached/],
  ["T.Networks", [{ Target: "host" }, { Target: "shop_default" }], /^501 .*host/],
  ["T.Runtime", "plugin", /^501 .*Runtime/],
  ["T.Placement.Constraints", ["x"], /^500 .* constraint expected one operator from ==, !=$/],
  ["T.Placement.Constraints", ["node.x==1"], /^400 Placement.Constraints: "node.x"/],
  ["T.Placement.Platforms", [{ OS: "windows" }], /^501 .*Platforms/],
  ["T.Resources.Limits.MemoryBytes", 5, /invalid memory value 5: Must be at least 4MiB$/],
  ["T.Resources.Reservations.GenericResources", [{ NamedResourceSpec: {} }], /^501 .*Named/],
  ["C.Image", "", /image reference must be provided$/],
  ["C.Dir", "relative", /^400 TaskTemplate.ContainerSpec.Dir: .*absolute path$/],
  ["C.Env", ["__proto__=1"], /^400 ContainerSpec.Env/],
  ["C.Env", ["=1"], /^400 .*Env: .* must not be empty/],
  ["C.Env", ["A={{if .Task.Slot}}"], /^501 .*the template {{if .Task.Slot}}/],
  ["C.Hostname", "{{.Node.Name}}", /^501 .*the template {{.Node.Name}}/],
  ["C.Mounts", [{ ...SOCKET, Target: "/{{len .Task.ID}}" }], /^501 .*the template/],
  ["C.Ulimits", [{ Name: "__proto__" }], /^400 .*Ulimits/],
  ["C.Isolation", "hyperv", /^501 .*Isolation/],
  ["C.Privileges.CredentialSpec.File", "a", /^501 .*CredentialSpec/],
  ["C.Mounts", [SOCKET, SOCKET], /duplicate mount point/],
  ["C.Mounts", [{ Type: "cluster" }], /^501 .*cluster/],
  ["C.Mounts", [{ Type: "tmpfs", Target: "/a", ReadOnly: true }], /^501 .*tmpfs/],
  ["C.Mounts", [{ Type: "volume", VolumeOptions: { NoCopy: true } }], /^501 .*VolumeOptions/],
  ["C.Secrets", [{ SecretID: "1", SecretName: "b", File: {} }], /secret not found: b$/],
  ["C.Secrets", [{ SecretID: "1", SecretName: "other_key", File: {} }], /belongs to the job other/],
])("%s: %j is refused", (path, value, message) => {
  expect(refusalsOf({ [path]: value })).toEqual([expect.stringMatching(message)]);
});

const MONTH_NS = 31 * 86_400e9;

test.each<[string, unknown]>([
  ["C.Env", ["A = b", "JAVA: -Dx=y", 'B={{"{{"}}.Name}}']],
  ["C.Labels", { "com.docker.compose.project": "a", "": "" }],
  ["C.Groups", ["", "7"]],
  ["C.CapabilityAdd", [""]],
  ["C.DNSConfig", { Nameservers: [""], Search: [""], Options: [""] }],
  ["C.Healthcheck.Retries", 99_999_999],
  ["C.Mounts", [{ Type: "volume", Source: '{{index .Service.Labels "a/b"}}', Target: "/a" }]],
  ["T.Networks", [{ Target: "id-shop_default", Aliases: [""] }]],
  ["T.RestartPolicy", { Condition: "any", Delay: MONTH_NS, MaxAttempts: 1e9, Window: MONTH_NS }],
  ["T.Resources", { Limits: { NanoCPUs: 1e8 }, Reservations: { NanoCPUs: 5e8 } }],
  ["T.Resources", { Limits: { MemoryBytes: 1e8 }, Reservations: { MemoryBytes: 5e8 } }],
])(
  "%s: %j is accepted as in Swarm, is shown, and changes nothing the second time",
  (path, value) => {
    const body = bodyWith({ [path]: value });
    const { job, service } = readSpec(THINGS, body, null);
    expect(valueAt(showSpec(THINGS, job, service), longPath(path))).toEqual(value);
    expect(readSpec(THINGS, body, { job, spec: service, minor: 54 }).service).toEqual(service);
  },
);

test("all refusals are returned", () => {
  expect(refusalsOf({ Name: "-", "C.Isolation": "hyperv", "C.Image": "A" })).toHaveLength(3);
});

test("a service keeps its name and its mode", () => {
  expect(() => update(serviceSpec("web"), { Name: "a" })).toThrow("renaming services");
  expect(() => update(serviceSpec("web"), { Mode: { Global: {} } })).toThrow("mode change");
});

test.each<[string, unknown, object]>([
  ["C.OomScoreAdj", 5, { options: { oomScoreAdj: 5 } }],
  ["C.Healthcheck.StartInterval", 1e9, { health: { startIntervalMs: 1000 } }],
  ["C.Privileges.NoNewPrivileges", true, { options: { securityOpt: ["no-new-privileges=true"] } }],
  [
    "C.Privileges.Seccomp",
    { Mode: "custom", Profile: "e30=" },
    { options: { securityOpt: ["seccomp={}"] } },
  ],
  ["C.Privileges.AppArmor.Mode", "disabled", { options: { securityOpt: ["apparmor=unconfined"] } }],
  [
    "T.Resources",
    { Limits: { MemoryBytes: 2 ** 30 }, SwapBytes: 0 },
    { options: { memswapLimitMib: 1024 } },
  ],
  ["T.Resources.SwapBytes", -1, { options: { memswapLimitMib: -1 } }],
])("%s of newer API versions has its effect, and is shown", (path, value, effect) => {
  const { job, service } = readSpec(THINGS, bodyWith({ [path]: value }), null);
  expect(service).toMatchObject(effect);
  expect(valueAt(showSpec(THINGS, job, service), longPath(path))).toEqual(value);
});

test("services with similar names stay apart, and each has its own name in DNS", () => {
  const cluster = new TestCluster();
  const names = [
    ["web"],
    ["web_web", "web"],
    ["shop_db", "shop"],
    ["shop"],
    ["Shop_a", "Shop"],
    ["Shop_b", "Shop"],
    ["odd", "shop"],
  ];
  const all = names.map(([Name, stack]) =>
    create(cluster, { Name, Labels: stack && { [STACK_LABEL]: stack } }),
  );
  expect(
    all.map(
      ({ job, service }) => `${job}.${service.name} ${aliasesIn({ name: "a" }, service).join()}`,
    ),
  ).toEqual([
    "web.web web",
    "web.web-2 web_web",
    "shop.db ",
    "shop-2.shop shop",
    "shop-3.a Shop_a",
    "shop-3.b Shop_b",
    "shop.odd odd",
  ]);
  expect(new Set(all.flatMap(({ job, service }) => networkKeys(job, service))).size).toBe(
    all.length,
  );
});

test.each([{}, { [STACK_LABEL]: "other" }])(
  "the labels %j take a service out of its stack",
  (Labels) => {
    const old = webOf("image: a\nvolumes: [data:/data]");
    const out = update(old, { Labels });
    expect(hasSameTasks(old, out)).toBe(true);
    const { Name, Labels: shown, TaskTemplate } = showSpec(THINGS, "shop", out);
    expect([Name, shown, TaskTemplate.Networks?.length]).toEqual(["shop_web", Labels, 1]);
    expect({ ...update(out, { Labels: { [STACK_LABEL]: "shop" } }), spelling: undefined }).toEqual(
      old,
    );
  },
);

test("the socket of the cluster follows the mounts and the constraints", () => {
  const mounted = update(serviceSpec("web"), { "C.Mounts": [SOCKET] });
  const onManager = update(mounted, { "T.Placement.Constraints": ["node.role==manager"] });
  const fromFile = { ...onManager, spelling: undefined };
  const services = [
    mounted,
    onManager,
    update(onManager, { "T.Placement": {} }),
    update(fromFile, { "C.User": "a" }),
    update(fromFile, { "C.Mounts": [] }),
  ];
  expect(services.map(({ dockerApi }) => dockerApi === "swarm")).toEqual([
    false,
    true,
    false,
    true,
    false,
  ]);
});

test("an order that a client only sends back does not let two tasks write to a later volume", () => {
  const old = serviceSpec("web");
  const echoed = update(old, withDefaults(showSpec(THINGS, "shop", old), old));
  const mounted = update(echoed, {
    "C.Mounts": [{ Type: "volume", Source: "data", Target: "/a" }],
  });
  const orders = [echoed, mounted].map(
    (each) => showSpec(THINGS, "shop", each).UpdateConfig?.Order,
  );
  expect(orders).toEqual(["start-first", "stop-first"]);
});

test("a service of nearly the largest size keeps the order of its variables", () => {
  const Env = Array.from({ length: 280 }, (_, i) => `V${999 - i}=${"x".repeat(95)}`);
  const service = update(serviceSpec("web"), { "C.Env": Env });
  expect(showSpec(THINGS, "shop", service).TaskTemplate.ContainerSpec.Env).toEqual(Env);
});

test.each([
  { Constraints: [`node.id == ${swarmNodeId(idOf("b"))}`] },
  { Constraints: [`node.id != ${swarmNodeId(idOf("a"))}`] },
  { Platforms: [{ Architecture: "aarch64", OS: "linux" }] },
])("the placement %j chooses the node", (placement) => {
  const cluster = new TestCluster();
  cluster.admitWith("a", { arch: "x64" });
  cluster.admitWith("b", { arch: "arm64" });
  create(cluster, { "T.Placement": placement, "Mode.Replicated.Replicas": 2 });
  cluster.settle();
  expect(cluster.live("web").map(({ node }) => node)).toEqual([idOf("b"), idOf("b")]);
});

test("services without names can be created at the same time", async () => {
  const cluster = new TestCluster();
  cluster.admit("a");
  const requests = ["", null].map((Name) =>
    dockerRequest(cluster, "POST /services/create", bodyWith({ Name })),
  );
  expect(await Promise.all(requests)).toMatchObject([{ status: 201 }, { status: 201 }]);
});

test("the digest that a service runs already restarts nothing, and holds for new tasks", () => {
  const digest = `sha256:${"a".repeat(64)}`;
  const old = serviceSpec("web", { image: "nginx", imagePin: { digest, id: null } });
  const pinned = update(old, { "C.Image": `nginx:latest@${digest}` });
  expect(hasSameTasks(old, pinned)).toBe(true);
  expect(update(pinned, { "C.User": "a" }).image).toBe(`nginx:latest@${digest}`);
});

test("a job does all its work, with at most MaxConcurrent tasks at a time", () => {
  const cluster = new TestCluster();
  cluster.admit("a");
  create(cluster, { "Mode.ReplicatedJob": { MaxConcurrent: 2, TotalCompletions: 4 } });
  const running = [2, 1, 4, 3].map((ending) => {
    cluster.settle();
    const slots = cluster.live("web").map(({ slot }) => slot);
    cluster.report(cluster.task("web", "web", ending), ending === 1 ? "failed" : "complete");
    return slots.join();
  });
  expect(running).toEqual(["1,2", "1,3", "3,4", "3"]);
});

test("copies and sharing follow a volume to another target, and go with its mount", () => {
  const spec = webOf(
    "image: a\nx-orch: {data: {copies: 1}}\nvolumes: [{type: volume, source: data, target: /a, x-orch: {copies: 2, replicas: share}}]",
  );
  const withMounts = (mounts: readonly object[]): ServiceSpec => {
    const body = bodyWith({ "C.Mounts": mounts, "C.Image": "b" }, spelledSpec("shop", spec));
    return readSpec(THINGS, body, { job: "shop", spec, minor: 47 }).service;
  };
  const wide = { target: null, copies: 1 };
  expect(withMounts([{ Type: "volume", Source: "shop_data", Target: "/b" }])).toMatchObject({
    volumes: [{ replicas: "share" }],
    protection: [wide, { target: "/b", copies: 2 }],
  });
  expect(withMounts([]).protection).toEqual([wide]);
});
