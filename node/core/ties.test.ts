import { describe, expect, test } from "vitest";
import { tieNotices } from "../../conditions/changed-defaults/ties.ts";
import { present } from "../../lib/assert.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { idOf, jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { DataScene } from "../../test/fixtures/data-scenes.ts";
import { jobView } from "./views/jobs/job.ts";

const PORT = { container: 80, host: 8300, protocol: "tcp", address: "127.0.0.1" } as const;
const SOCKET = {
  kind: "bind",
  source: "/var/run/docker.sock",
  target: "/var/run/docker.sock",
  readOnly: true,
  shared: false,
} as const;
const UNTIED = { key: "x-orch: {tied: false}", freed: { isUntied: true } } as const;

interface Case {
  readonly words: string;
  readonly needs: Partial<ServiceSpec>;
  readonly key: string;
  readonly freed: Partial<ServiceSpec>;
}

const CASES: readonly Case[] = [
  { words: "a loopback port", needs: { ports: [PORT] }, ...UNTIED },
  { words: "the host's network", needs: { options: { networkMode: "host" } }, ...UNTIED },
  { words: "host-gateway", needs: { options: { extraHosts: ["h:host-gateway"] } }, ...UNTIED },
  { words: "the engine's socket", needs: { volumes: [SOCKET] }, ...UNTIED },
  {
    words: "an anonymous volume",
    needs: { image: "volume:1" },
    key: "x-orch: {data: {copies: 0}}",
    freed: { protection: [{ target: null, copies: 0 }] },
  },
];

function web(changes: Partial<ServiceSpec> = {}): ServiceSpec {
  return serviceSpec("web", { ports: [PORT], ...changes });
}

function drainB(scene: DataScene): void {
  scene.write({ kind: "node-availability", node: idOf("b"), availability: "draining" });
  scene.world.pass(30_000);
}

function whenLost(scene: DataScene): readonly object[] {
  const { state } = scene.a.node.replica;
  const { services } = jobView(state, present(state.jobs.get("j"), "it runs"));
  return services.map((each) => each.whenLost);
}

describe.each(CASES)("a service with $words", ({ words, needs, key, freed }) => {
  const service = serviceSpec("web", needs);

  test("waits for its node, also over an update", () => {
    const scene = new DataScene().startOnB(service);
    scene.lose("b");
    expect(scene.places).toBe("");
    scene.revive("b");
    expect(scene.places).toBe("b");
    expect(scene.deploy({ ...service, environment: { A: "1" } })).toBe("succeeded");
    expect(scene.places).toBe("b");
  });

  test("is said to wait for a lost node only while the tie holds", () => {
    const moves = [{ rule: "moves", afterMs: 0 }];
    const scene = new DataScene("bc", false, 4).startOnB(service);
    expect(whenLost(scene)).toEqual(moves);
    scene.finalize();
    const because = `they are tied by ${words}`;
    expect(whenLost(scene)).toEqual([{ rule: "waits-for-data", afterMs: 0, because }]);
    scene.deploy({ ...service, ...freed });
    expect(whenLost(scene)).toEqual(moves);
  });

  test("stays in a drain, until the key that all plans name frees it", () => {
    const scene = new DataScene().startOnB(service);
    const plans = [
      scene.read({ kind: "drain", node: idOf("b") }),
      scene.read({ kind: "what-if", node: idOf("b") }),
      scene.read({ kind: "reboot-plan" }),
    ].map((each) => JSON.stringify(each));
    for (const text of [words, key])
      expect(plans).toEqual(plans.map(() => expect.stringContaining(text)));
    drainB(scene);
    expect(scene.places).toBe("b");
    scene.deploy({ ...service, ...freed });
    scene.world.pass(30_000);
    expect(scene.places).toMatch(/^[ac]$/);
  });

  test("is named before finalizing, and held from then on without a restart", () => {
    const scene = new DataScene("bc", false, 4).startOnB(service);
    const { state } = scene.a.node.replica;
    expect(tieNotices(present(state.jobs.get("j"), "it runs"), state)).toEqual([
      {
        service: "web",
        message: expect.stringContaining(words),
        hint: expect.stringContaining(key),
      },
    ]);
    scene.finalize();
    drainB(scene);
    expect([scene.places, scene.tasks.length]).toEqual(["b", 1]);
  });

  test("keeps Swarm's meaning in the Docker API", () => {
    const scene = new DataScene();
    const constraints = [{ attribute: "node.name", operator: "!=", value: "a" }] as const;
    scene.write({
      kind: "service-put",
      job: "j",
      service: { ...service, constraints },
      ifIndex: 0,
    });
    scene.world.pass(10_000);
    const first = scene.places;
    scene.lose(first);
    expect(scene.places).toBe(first === "b" ? "c" : "b");
  });
});

test.each(["a", "b", "c"])("a tied service and its job's data begin where %s submits", (name) => {
  const scene = new DataScene();
  const files = { kind: "anonymous", target: "/data", readOnly: false } as const;
  scene.write({
    ...jobPut("j", serviceSpec("db", { volumes: [files] }), web()),
    caller: idOf(name),
  });
  scene.world.pass(10_000);
  expect(scene.places).toBe(name + name);
});

test("a constraint moves a tied service, which then stays on its new node", () => {
  const scene = new DataScene().startOnB(web());
  const constraints = [{ attribute: "node.name", operator: "==", value: "c" }] as const;
  expect(scene.deploy(web({ constraints }))).toBe("succeeded");
  expect(scene.deploy(web())).toBe("succeeded");
  expect(scene.places).toBe("c");
  scene.lose("c");
  expect(scene.tasks.at(-1)?.message).toMatchObject({ code: "tied", nodeName: "c" });
});

test("a deployment does not wait without end for the node of a tied service", () => {
  const scene = new DataScene().startOnB(web());
  scene.lose("b");
  scene.write(jobPut("j", web({ environment: { A: "1" } })));
  scene.world.pass(120_000);
  expect(scene.outcome()).not.toBe("succeeded");
});

test("the removal of its node frees a tied service", () => {
  const scene = new DataScene().startOnB(web());
  scene.lose("b");
  scene.write({ kind: "node-remove", node: idOf("b"), force: true });
  scene.world.pass(30_000);
  expect(scene.places).toMatch(/^[ac]$/);
});

test("the tie of a sidecar holds its primary", () => {
  const agent = serviceSpec("agent", {
    volumes: [SOCKET],
    options: { networkMode: "service:web" },
  });
  const scene = new DataScene().startOnB(serviceSpec("web"), agent);
  expect(whenLost(scene)).toMatchObject([{ rule: "waits-for-data" }, { rule: "waits-for-data" }]);
  drainB(scene);
  expect(scene.places).toBe("bb");
});

test.each<[string, Partial<ServiceSpec>]>([
  ["several replicas", { replicas: 2, options: { networkMode: "host" } }],
  ["the cluster's Docker API", { volumes: [SOCKET], dockerApi: "swarm" }],
])("a service with %s leaves a drained node", (_, changes) => {
  const scene = new DataScene().startOnB(serviceSpec("web", changes));
  drainB(scene);
  expect(scene.places).toMatch(/^[ac]+$/);
});

test("a step starts once, and the volume of its image is no loss", () => {
  const restart = { ...serviceSpec("migrate").restart, condition: "none" } as const;
  const migrate = serviceSpec("migrate", { image: "volume:1", restart });
  const dependsOn = [
    { service: "migrate", condition: "completed", isRequired: true, restarts: false },
  ] as const;
  const scene = new DataScene().startOnB(migrate);
  const loss = (): string => JSON.stringify(scene.read({ kind: "what-if", node: idOf("b") }));
  expect(loss()).toContain("All of j.migrate is lost");
  scene.write(jobPut("j", migrate, serviceSpec("web", { dependsOn })));
  expect(scene.a.node.replica.state.volumes.size).toBe(1);
  expect(loss()).not.toContain("All of j.migrate is lost");
  expect(whenLost(scene)[0]).toMatchObject({ because: "they have no retries" });
});
