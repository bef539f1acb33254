import { describe, expect, test } from "vitest";
import { assert, present } from "../../lib/assert.ts";
import { endpointRow, serviceRows } from "../../node/core/overlay/state-rows.ts";
import { assignmentChange } from "../../runtime/worker/assignment.ts";
import type { Assignment } from "../../runtime/worker/checkpoint.ts";
import type { CommandOf } from "../../state/command.ts";
import type { Outcome } from "../../state/outcome.ts";
import type { ServiceSpec, VolumeSpec } from "../../state/spec.ts";
import type { Task } from "../../state/tasks/task.ts";
import { every } from "../../test/fixtures/calendar.ts";
import { idOf, jobPut, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { OVERLAY_ON } from "../../test/fixtures/overlay-facts.ts";

const HOUR_S = 3600;
const WISH = {
  command: ["migrate"],
  entrypoint: null,
  environment: {},
  workingDir: null,
  user: null,
  hasTerminal: false,
};
const MOUNT = { target: "/data", readOnly: false, shared: false };
const DATA: readonly VolumeSpec[] = [
  { kind: "named", name: "data", driver: null, ...MOUNT },
  { kind: "bind", source: "/srv/data", ...MOUNT },
];

/** Three nodes with the overlay, and the job `shop` with the service `app`. */
class Shop extends TestCluster {
  constructor(app: Partial<ServiceSpec> = {}, ...others: ServiceSpec[]) {
    super();
    for (const name of ["a", "b", "c"]) this.admitWith(name, { overlay: OVERLAY_ON });
    const contents = [{ kind: "config", name: "settings", data: "YQ" }] as const;
    this.apply({ ...jobPut("shop", serviceSpec("app", app), ...others), contents });
    this.settle();
  }

  /** Lets time pass and the scheduler finish. No worker reports. */
  after(seconds: number): void {
    this.now += seconds * 1000;
    for (let round = 0; this.pass() > 0; round++) assert(round < 10, "the scheduler comes to rest");
  }

  create(wish: Partial<CommandOf<"one-off-create">["wish"]> = {}): Outcome {
    const names = { name: "once", job: "shop", service: "app" };
    const outcome = this.apply({ kind: "one-off-create", ...names, wish: { ...WISH, ...wish } });
    this.after(0);
    return outcome;
  }

  start(): Outcome {
    return this.apply({ kind: "one-off-start", task: this.once.id });
  }

  trigger(): Outcome {
    const outcome = this.apply({ kind: "job-trigger", job: "shop", service: "app" });
    this.after(0);
    return outcome;
  }

  get once(): Task {
    return this.task("once", "one-off", 1);
  }

  get assignment(): Assignment {
    const node = present(this.state.nodes.get(this.once.node ?? idOf("")), "it is placed");
    const change = assignmentChange(new Map(), node, [this.once], this.state);
    return present(change?.upsert[0], "it is sent");
  }

  get runs(): readonly string[] {
    return this.state.timetable("shop", "app")?.runs.map(({ state }) => state) ?? [];
  }
}

describe("a one-off command", () => {
  test("has the settings of its service, with the user's changes, and leaves its job alone", () => {
    const shop = new Shop({ environment: { A: "1", B: "1" }, command: ["serve"] });
    const before = shop.state.jobs.get("shop");
    shop.create({ environment: { B: "2" }, user: "7", entrypoint: ["sh"], command: null });
    expect(shop.assignment).toMatchObject({
      startsOnce: true,
      container: {
        job: "shop",
        environment: { A: "1", B: "2" },
        entrypoint: ["sh"],
        command: null,
        options: { user: "7" },
        health: { test: ["NONE"] },
      },
    });
    expect(shop.state.jobs.get("shop")).toBe(before);
  });

  test("joins the networks of its service, but has none of its ports, names and labels", () => {
    const shop = new Shop({
      ports: [{ container: 80, host: 80, protocol: "tcp" }],
      networks: [{ name: "back", aliases: ["api"] }],
      labels: { "traefik.enable": "true" },
      options: { containerName: "main", hostname: "host", labels: { "traefik.enable": "true" } },
    });
    shop.create();
    const { state, once } = shop;
    expect(endpointRow(once, state)).toMatchObject({
      job: "shop",
      service: "once.one-off",
      networks: ["shop_back"],
      ports: [],
    });
    expect(serviceRows(state.jobs.get("once"), state)).toMatchObject([
      { name: "one-off", networks: [{ key: "shop_back", aliases: [] }], ports: [] },
    ]);
    expect(JSON.stringify(once.spec)).not.toContain("traefik");
  });

  test.each(DATA)("runs on the node with the data, or waits for it ($kind)", (volume) => {
    const shop = new Shop({ volumes: [volume] });
    const home = present(shop.task("shop", "app", 1).node, "it is placed");
    shop.apply({ kind: "job-stop", job: "shop", service: null });
    shop.settle();
    shop.liveness(home.slice("id-".length), "down");
    shop.create();
    expect(shop.once.state).toBe("pending");
    shop.liveness(home.slice("id-".length), "ready");
    shop.after(0);
    expect(shop.once.node).toBe(home);
  });

  test.each(DATA)("creates the data of a service without replicas for it ($kind)", (volume) => {
    const shop = new Shop({ volumes: [volume], replicas: 0 });
    shop.create();
    shop.start();
    shop.report(shop.once, "running");
    expect([...shop.state.volumes.values()]).toMatchObject([{ job: "shop", isUsed: true }]);
    shop.apply({ kind: "job-scale", job: "shop", replicas: { app: 1 }, ifVersion: null });
    shop.after(0);
    expect(shop.task("shop", "app", 1).node).toBe(shop.once.node);
  });

  test("keeps the configs of its job, even if that is removed", () => {
    const file = { external: false, name: "settings", version: 0, isFolder: false };
    const shop = new Shop({
      files: [{ kind: "config", ...file, target: "/settings", uid: 0, gid: 0, mode: 0o444 }],
    });
    shop.create();
    shop.apply({ kind: "job-remove", job: "shop", force: true });
    shop.settle();
    expect([[...shop.state.jobs.keys()], shop.state.configs.size]).toEqual([["once"], 1]);
    shop.apply({ kind: "job-remove", job: "once", force: true });
    shop.settle();
    expect(shop.state.configs.size).toBe(0);
  });

  test("of a sidecar joins the container of the primary, which must run", () => {
    const dependsOn = [
      { service: "vpn", condition: "started", isRequired: true, restarts: false },
    ] as const;
    const options = { networkMode: "service:vpn" };
    const shop = new Shop({ options, dependsOn }, serviceSpec("vpn"));
    expect(shop.create()).toMatchObject({ fault: { code: "conflict" } });
    const vpn = shop.task("shop", "vpn", 1);
    shop.report(vpn, "running", { containerId: "c0ffee" });
    shop.create();
    expect([shop.once.node, shop.once.spec.options.networkMode]).toEqual([
      vpn.node,
      "container:c0ffee",
    ]);
  });

  test("starts only when its client says so, and only once", () => {
    const shop = new Shop();
    shop.create();
    shop.after(600);
    expect(shop.assignment).toMatchObject({ isOrdered: true, released: null });
    expect(shop.start()).toMatchObject({ changed: true });
    expect(shop.start()).toMatchObject({ changed: false });
    const first = shop.once;
    shop.report(first, "failed");
    shop.apply({ kind: "job-restart", job: "once", service: null, ifVersion: null });
    shop.after(60);
    expect(shop.once.id).not.toBe(first.id);
    expect(shop.start()).toMatchObject({ fault: { code: "conflict" } });
    expect(shop.once.released).toBeNull();
  });

  test.each([
    ["never starts it", 1, (): void => undefined],
    ["leaves it running", 25, (shop: Shop): void => void shop.start()],
  ])("is removed if its client %s", (_what, hours, act) => {
    const shop = new Shop();
    shop.create();
    act(shop);
    for (let hour = 0; hour < hours; hour++) {
      expect(shop.state.jobs.get("once")?.removing).toBe(false);
      shop.now += HOUR_S * 1000;
      shop.settle();
    }
    expect([...shop.state.jobs.keys()]).toEqual(["shop"]);
    expect(shop.state.tasksOfJob("once")).toEqual([]);
  });

  test("is removed without a change to the events of the plan's other actions", () => {
    const shop = new Shop();
    shop.create();
    shop.now += HOUR_S * 1000;
    shop.apply({ kind: "job-scale", job: "shop", replicas: { app: 2 }, ifVersion: null });
    const before = shop.events.length;
    const { actions } = shop.plan(10);
    const last = actions.filter(({ kind }) => kind === "expire");
    shop.apply({ kind: "plan", actions: [...actions.filter((a) => !last.includes(a)), ...last] });
    const blanked = shop.events.slice(before).filter(({ swarm }) => swarm?.length === 0);
    expect(new Set(blanked.map(({ job }) => job))).toEqual(new Set(["once"]));
  });
});

const scheduled = (overlap: "skip" | "wait" | "allow"): Shop =>
  new Shop({
    type: "batch",
    restart: { condition: "none", delayMs: 0, maxAttempts: null, windowMs: 0 },
    schedule: every(HOUR_S, { overlap }),
  });

describe("a trigger", () => {
  test("begins one run now, and the schedule goes on as before", () => {
    const shop = scheduled("skip");
    const dueMs = shop.state.timetable("shop", "app")?.nextDateMs;
    expect(shop.trigger()).toMatchObject({ version: 1 });
    expect([shop.runs, shop.live("shop").length]).toEqual([["running"], 1]);
    expect(shop.state.timetable("shop", "app")?.nextDateMs).toBe(dueMs);
    expect(shop.trigger()).toMatchObject({ fault: { code: "conflict" } });
  });

  test("waits for the run before it, if the schedule says so", () => {
    const shop = scheduled("wait");
    shop.trigger();
    expect(shop.trigger()).toMatchObject({ version: 2 });
    expect(shop.runs).toEqual(["running"]);
    shop.report(shop.task("shop", "app", 1), "complete");
    shop.after(0);
    expect(shop.runs).toEqual(["complete", "running"]);
  });

  test("is refused if the scheduler would skip the run, because too many are open", () => {
    const shop = scheduled("allow");
    for (let run = 1; run <= 10; run++) expect(shop.trigger()).toMatchObject({ version: run });
    expect(shop.trigger()).toMatchObject({ fault: { code: "conflict" } });
  });

  test("is refused for a service that is stopped or has no schedule", () => {
    const shop = scheduled("skip");
    shop.apply({ kind: "job-stop", job: "shop", service: null });
    expect(shop.trigger()).toMatchObject({ fault: { hint: "Run `orch start shop.app`." } });
    expect(new Shop().trigger()).toMatchObject({ fault: { code: "conflict" } });
  });
});
