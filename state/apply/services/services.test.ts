import { describe, expect, it } from "vitest";
import { present } from "../../../lib/assert.ts";
import { OVERLAY_ON } from "../../../test/fixtures/overlay-facts.ts";
import {
  idOf,
  nodeFacts,
  jobPut,
  serviceSpec,
  TestCluster,
} from "../../../test/fixtures/cluster.ts";
import { MAX_VERSIONS } from "../../jobs/job-history.ts";
import type { Outcome } from "../../outcome.ts";
import { jobSpecSchema } from "../../schemas/jobs/job.ts";
import { MAX_SERVICE_CHARACTERS } from "../../schemas/services/service.ts";
import type { ServiceRecord } from "../../jobs/service-record.ts";
import { SnapshotDecoder, snapshotChunks } from "../../snapshot/snapshot.ts";
import type { ServiceSpec } from "../../spec.ts";
import { swarmServiceId } from "../../swarm/ids.ts";

/** A cluster in which the job `j` runs. */
class Stack extends TestCluster {
  constructor(...services: readonly ServiceSpec[]) {
    super();
    this.admit("n");
    this.put("j", ...services);
    this.settle();
  }

  record(name: string): ServiceRecord {
    return present(this.state.serviceRecord("j", name), "the service exists");
  }

  set(service: ServiceSpec): Outcome {
    const ifIndex = this.state.serviceRecord("j", service.name)?.modifiedIndex ?? 0;
    return this.apply({ kind: "service-put", job: "j", service, ifIndex });
  }

  back(service: string): Outcome {
    const ifIndex = this.record(service).modifiedIndex;
    return this.apply({ kind: "service-rollback", job: "j", service, ifIndex });
  }

  remove(service: string): Outcome {
    const { createdVersion } = this.record(service);
    return this.apply({ kind: "service-remove", job: "j", service, createdVersion });
  }

  failUpdate(service: ServiceSpec, meanwhile?: () => unknown): void {
    this.set({ ...service, image: "broken" });
    this.pass();
    meanwhile?.();
    const task = this.live("j").find(({ spec }) => spec.image === "broken");
    this.report(present(task, "the update has begun"), "failed", { exitCode: 1 });
    this.settle();
  }

  /** The jobs in a snapshot of the state. */
  reread(): unknown {
    const decoder = new SnapshotDecoder();
    for (const chunk of snapshotChunks(this.state.freeze())) decoder.add(chunk);
    return decoder.finish().jobs;
  }

  rollouts(): readonly string[] {
    return this.state.jobs.get("j")?.rollouts?.map(({ kind, state }) => `${kind} ${state}`) ?? [];
  }
}

const a = serviceSpec("a");
const b = serviceSpec("b");
const NEEDS_A = [{ service: "a", condition: "started", isRequired: true, restarts: true }] as const;
const ONCE = { ...a.restart, condition: "none" } as const;

describe("a put", () => {
  it("needs the index of its own service, which nothing else moves", () => {
    const stack = new Stack(a, { ...b, dependsOn: NEEDS_A }, serviceSpec("c"));
    stack.apply({ kind: "job-stop", job: "j", service: "c" });
    const others = (): unknown => [stack.record("b"), stack.record("c"), stack.task("j", "b", 1)];
    const before = others();
    const ifIndex = stack.record("a").modifiedIndex;
    const put = {
      kind: "service-put",
      job: "j",
      service: { ...a, image: "new" },
      ifIndex,
    } as const;
    expect(stack.apply(put)).toMatchObject({ version: 2 });
    const own = stack.record("a");
    stack.settle();
    expect([others(), stack.record("a"), stack.rollouts()]).toEqual([before, own, ["update done"]]);
    expect(stack.apply(put)).toMatchObject({ fault: { code: "version-mismatch" } });
    expect(stack.state.versionsOf("j").at(-1)?.cause).toBe("updates a");
    stack.set(serviceSpec("c"));
    stack.settle();
    expect(stack.live("j")).toHaveLength(3);
  });

  it("counts without a change too, and clears the result of an automatic rollback", () => {
    const stack = new Stack(a);
    stack.failUpdate(a);
    expect([stack.rollouts(), stack.record("a").previous]).toEqual([["rollback done"], null]);
    expect(stack.back("a")).toMatchObject({ fault: { code: "conflict" } });
    expect(stack.set(a)).toEqual({ kind: "done", changed: false, version: 3 });
    expect(stack.record("a")).toMatchObject({ previous: a, modifiedIndex: stack.log.length });
    expect(stack.rollouts()).toEqual([]);
  });

  it("resumes only its own paused rollout", () => {
    const stack = new Stack(a, b);
    const broken = { ...a, image: "broken", update: { failureAction: "pause" } } as const;
    stack.failUpdate(broken);
    stack.set({ ...b, replicas: 2 });
    expect(stack.rollouts()).toEqual(["update paused"]);
    stack.set(broken);
    expect(stack.rollouts()).toEqual(["update running"]);
  });

  it.each(["service", "batch", "system-batch"] as const)("repeats only its own %s", (type) => {
    for (const end of ["failed", "complete"] as const) {
      const once = { ...a, type, restart: ONCE };
      const stack = new Stack(once, b);
      const state = (): string => {
        stack.settle();
        return stack.task("j", "a", 1).state;
      };
      stack.report(stack.task("j", "a", 1), end);
      stack.set({ ...b, replicas: 2 });
      stack.remove("b");
      expect(state()).toBe(end);
      stack.set({ ...once, forceUpdate: 1 });
      expect(state()).toBe("running");
    }
  });

  it("refuses what would make the job invalid, and changes nothing then", () => {
    const ports = [{ container: 80, host: 80, protocol: "tcp" }] as const;
    const stack = new Stack({ ...a, ports });
    const hash = stack.state.hash();
    for (const wrong of [
      { ...b, ports },
      { ...b, type: "batch" },
      { ...a, type: "system" },
    ] as const)
      expect(stack.set(wrong).kind).toBe("refused");
    expect(stack.state.hash()).toBe(hash);
  });
});

it("a rollback finds its files after the history has dropped them", () => {
  const stack = new Stack(b);
  const own = { kind: "config", name: "own" } as const;
  const file = { ...own, external: false, version: 0, isFolder: false, target: "/own" };
  const files = [{ ...file, uid: 0, gid: 0, mode: 0 }];
  stack.apply({ ...jobPut("j", { ...a, files }, b), contents: [{ ...own, data: "AAAA" }] });
  stack.set(a);
  for (let i = 0; i <= MAX_VERSIONS; i++) stack.set({ ...b, image: `b:${i}` });
  expect(stack.back("a").kind).toBe("done");
  expect(stack.record("a").previous).toEqual(a);
});

describe("a removal", () => {
  it("works in the order of names, restarts nothing, and leaves a valid job", () => {
    const sidecar = serviceSpec("c", { dependsOn: NEEDS_A, options: { networkMode: "service:a" } });
    const stack = new Stack(a, { ...b, dependsOn: NEEDS_A }, sidecar);
    const record = stack.record("c");
    for (const name of ["a", "b"]) {
      const others = stack.live("j").filter(({ service }) => service !== name);
      stack.remove(name);
      stack.settle();
      expect([stack.state.tasksOfJob("j"), stack.record("c")]).toEqual([others, record]);
      expect(jobSpecSchema.safeParse(stack.state.jobs.get("j")?.spec).error).toBeUndefined();
      expect(stack.reread()).toEqual(stack.state.jobs);
    }
    stack.remove("c");
    stack.settle();
    expect(stack.state.jobs.size).toBe(0);
  });

  it.each([[[]], [[b]]])("frees the name at once (%#)", (others) => {
    const stack = new Stack({ ...a, replicas: 2 }, ...others);
    stack.remove("a");
    const outcome = stack.set(a);
    const { createdVersion: version, previous } = stack.record("a");
    expect([outcome, previous, stack.rollouts()]).toMatchObject([{ version }, null, []]);
    const late = { kind: "service-remove", job: "j", service: "a", createdVersion: 1 } as const;
    expect(stack.apply(late)).toMatchObject({ fault: { code: "not-found" } });
    stack.pass();
    expect(stack.task("j", "a", 1)).toMatchObject({ version: 1, desired: "stopped" });
    stack.settle();
    const tasks = stack.state.tasksOfJob("j").filter(({ service }) => service === "a");
    expect(tasks).toMatchObject([{ version, state: "running" }]);
  });
});

it("a service cannot join a network that was removed in the meantime", () => {
  const stack = new Stack(a);
  const member = serviceSpec("b", {
    networks: [{ name: "n", engineName: "net", isExternal: true }],
  });
  stack.apply({ kind: "network-create", network: { name: "net" } });
  const removal = { kind: "network-remove", name: "net", createdIndex: stack.log.length } as const;
  expect([stack.set(member).kind, stack.apply(removal).kind]).toEqual(["done", "refused"]);
  stack.remove("b");
  expect([stack.apply(removal).kind, stack.set(member).kind]).toEqual(["done", "refused"]);
});

it("a late service does not bring a removed network back", () => {
  const stack = new Stack(a);
  const service = serviceSpec("b", { networks: [{ name: "n", engineName: "net" }] });
  const put = {
    kind: "service-put",
    job: "late",
    service,
    ifIndex: 0,
    ifNetworks: ["net"],
  } as const;
  expect(stack.apply(put).kind).toBe("refused");
  stack.apply({ kind: "network-create", network: { name: "net" } });
  expect(stack.apply(put).kind).toBe("done");
});

it("no command takes the Swarm name of another service", () => {
  const stack = new Stack(serviceSpec("x_A"));
  const taken = { fault: { code: "conflict", details: { nameTaken: true } } };
  const restore = { kind: "job-restore", stopped: [], version: 1, origin: null } as const;
  expect(stack.put("j_x", a)).toMatchObject(taken);
  expect(stack.apply({ ...restore, spec: jobPut("j_x", a).spec })).toMatchObject(taken);
  expect(stack.set({ ...b, swarmName: "J_X_A" })).toMatchObject(taken);
  stack.put("j", b);
  expect(stack.put("j_x", a).kind).toBe("done");
  expect(stack.apply({ kind: "job-rollback", job: "j", to: 1, ifVersion: null })).toMatchObject(
    taken,
  );
});

it("a submitted job keeps what was set through the Docker API", () => {
  const stack = new Stack({
    ...a,
    swarmName: "j",
    forceUpdate: 2,
    spelling: "{}",
    architectures: ["amd64"],
  });
  for (const other of [a, b]) expect(stack.put("j", other).kind).toBe("refused");
  expect(stack.put("j", { ...a, swarmName: "j" })).toMatchObject({ changed: false });
});

it("the events of a service are those of Swarm", () => {
  const stack = new Stack(a);
  const id = swarmServiceId(stack.record("a"));
  stack.failUpdate(a);
  stack.set(a);
  stack.set({ ...a, replicas: 2 });
  stack.remove("a");
  const events = stack.events.flatMap(({ swarm = [] }) => swarm).filter((each) => each.id === id);
  expect(
    events.map(({ action, attributes }) => [action, ...Object.values(attributes)].join(" ")),
  ).toEqual([
    "create j_a",
    "update j_a broken nginx:1 updating",
    "update j_a nginx:1 broken rollback_started updating",
    "update j_a rollback_completed rollback_started",
    "update j_a",
    "update j_a 2 1",
    "remove j_a",
  ]);
});

describe("an automatic rollback", () => {
  it("works after a dependency was removed", () => {
    const needy = { ...b, dependsOn: NEEDS_A };
    const stack = new Stack(a, needy);
    stack.failUpdate(needy, () => stack.remove("a"));
    expect(stack.rollouts()).toEqual(["rollback done"]);
  });

  it("does not move its job into an overlay that came later", () => {
    const stack = new Stack(a, b);
    const facts = nodeFacts("n", { overlay: OVERLAY_ON });
    stack.apply({ kind: "node-facts", node: idOf("n"), facts });
    stack.failUpdate(a);
    expect(stack.state.jobs.get("j")?.spec.services).toEqual([a, b]);
  });
});

describe("a service of the largest size", () => {
  const room = MAX_SERVICE_CHARACTERS - JSON.stringify({ ...a, command: [""] }).length;
  const large = { ...a, command: ["x".repeat(room)] };
  const network = { name: "j_default", isInternal: true } as const;
  const pin = { digest: `sha256:${"0".repeat(64)}`, id: null };
  const images = [{ service: "a", source: "registry", pin }] as const;

  it.each<[string, (stack: Stack) => unknown]>([
    ["nothing", () => null],
    ["a network's settings", (stack) => stack.apply({ kind: "network-create", network })],
    ["fields of the Docker API", (stack) => stack.set({ ...a, forceUpdate: 1 })],
    ["a digest", (stack) => stack.apply({ ...jobPut("j", large), images })],
  ])("leaves snapshots readable if the state adds %s", (_what, prepare) => {
    for (const isWhole of [true, false]) {
      const stack = new Stack({ ...b, networks: [{ name: "other" }] });
      prepare(stack);
      if (isWhole) stack.put("j", large);
      else stack.set(large);
      expect(stack.reread()).toEqual(stack.state.jobs);
    }
  });

  it("cannot make its job too large for a restore", () => {
    const wide = { ...a, replicas: 0, command: ["\u20ac".repeat(room - 10)] };
    const stack = new Stack(...Array.from({ length: 32 }, (_, i) => ({ ...wide, name: `s${i}` })));
    expect(stack.set(wide)).toMatchObject({ fault: { code: "too-large" } });
  });
});

it("a step of pre_start runs when its service gets its first replica, and not again", () => {
  const step = serviceSpec("a.pre-start-1", { replicas: 0, restart: ONCE });
  const dependsOn = [{ ...NEEDS_A[0], service: step.name, condition: "completed" }] as const;
  const stack = new Stack(step, { ...a, dependsOn, replicas: 0 });
  const running = (): unknown => {
    stack.settle();
    return stack.live("j").flatMap(({ state, service }) => (state === "running" ? service : []));
  };
  stack.set({ ...a, dependsOn });
  expect(running()).toEqual([step.name]);
  stack.report(stack.task("j", step.name, 1), "complete");
  stack.set({ ...a, dependsOn, replicas: 2 });
  expect(running()).toEqual(["a", "a"]);
  stack.remove(step.name);
  stack.back("a");
  expect(running()).toEqual(["a"]);
});
