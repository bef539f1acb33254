import { equal } from "node:assert/strict";
import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { faultOf } from "../../lib/errors.ts";
import { jobView } from "../../node/core/views/jobs/job.ts";
import { userCommandSchema } from "../../state/schemas/command.ts";
import { idOf, TestCluster } from "../../test/fixtures/cluster.ts";
import { endOrders, takeSteps } from "../../test/fixtures/data-cluster.ts";
import { dockerRequest } from "../../test/fixtures/docker-api.ts";
import { entry, mount, orchNode, swarmOf } from "../../test/fixtures/swarm-sketch.ts";
import { taskView } from "../../test/fixtures/views.ts";
import { parseAnswer } from "../boundary.ts";
import { Client } from "../client/client.ts";
import { Docker, readOrch } from "./docker.ts";
import { carryOut } from "./mover.ts";
import { constraintsOf, placed, replicasOf } from "./parking.ts";
import { planImport } from "./plan.ts";
import type { Spec, Task } from "./shapes.ts";
import { urlOf } from "../client/url.ts";

/* The import between a model of Swarm and the real state of orch. */

const SWARM = swarmOf({
  db: { container: { ...mount("shop_data"), StopGracePeriod: 0 }, on: [2] },
  queue: { container: { ...mount("shop_queue"), StopGracePeriod: 0 }, on: [2] },
});
const NODES = [1, 2].map((n) => orchNode(n, { id: idOf(`m${n}`) }));
const IN_SWARM = ["swarm shop_db m2", "swarm shop_queue m2"];
const IN_ORCH = ["orch shop_db m2", "orch shop_queue m2"];

class Site {
  readonly cluster = new TestCluster();
  readonly specs = new Map(SWARM.services.map((each) => [each.ID, each.Spec]));
  /** Containers that run although their cluster has given them up. */
  strays: readonly string[] = [];
  isHealthy = true;
  areEnginesSilent = false;
  hadTwoWriters = false;
  /** The import is killed after this many changes. */
  changesLeft = Infinity;
  readonly swarm = new Docker("/swarm");
  readonly orch = new Docker("/orch");
  readonly #client = new Client({ endpoints: [], timeoutMs: 0, onConnected: () => {} });

  constructor() {
    this.cluster.admit("m1", "m2");
    this.swarm.call = (method, path, body) => this.#serve(method, () => this.#swarm(path, body));
    this.orch.call = (method, path, body) =>
      this.#serve(method, () => this.#orch(`${method} ${path}`, body));
    this.#client.get = (path: string, input: object = {}) =>
      this.#serve<never>("GET", () => this.#view(urlOf(path, input)));
    this.#client.write = (_, input: object) => {
      const node = "id" in input && input.id;
      const command = Object.assign({ kind: "volume-adopt", node }, "body" in input && input.body);
      return this.#serve("POST", () => this.cluster.apply(userCommandSchema.parse(command)));
    };
  }

  get containers(): readonly string[] {
    return [
      ...this.#tasks.map(({ ServiceID, NodeID }) => `swarm ${ServiceID} m${NodeID?.at(-1)}`),
      ...this.cluster
        .live("shop")
        .map(({ service, node }) => `orch shop_${service} m${node?.at(-1)}`),
      ...this.strays,
    ].toSorted();
  }

  /** Returns the error, or "". Calls `happen` when the import says a line with `words`. */
  async move(words = "", happen = (): unknown => null): Promise<string> {
    const { swarm, orch } = this;
    const there = { ...SWARM, services: [...this.specs.values()].map(entry), tasks: this.#tasks };
    const plan = planImport(there, await readOrch(orch, NODES), {
      names: [],
      discardsAnonymous: false,
    });
    equal(plan.services.flatMap(({ obstacles }) => obstacles).join(), "");
    const say = (line: string): unknown => line.includes(words) && happen();
    const result = await carryOut(
      { swarm, orch, client: this.#client, limitMs: 0, undoMs: 0, say },
      plan,
      new Map(),
    ).then(
      () => "",
      (error: unknown) => `${faultOf(error).message}. ${faultOf(error).hint}`,
    );
    this.changesLeft = Infinity;
    equal(this.hadTwoWriters, false, "the data had two writers");
    return result;
  }

  /** Swarm keeps a task where it is, and starts a new one on the machine without the data. */
  change(id: string, change: (spec: Spec) => Spec): void {
    const spec = change(present(this.specs.get(id), "it exists"));
    const constraints = constraintsOf(spec);
    this.specs.set(id, spec);
    const others = this.#tasks.filter(({ ServiceID }) => ServiceID !== id);
    const NodeID = constraints.includes("node.id!=s1") ? "s2" : "s1";
    if (replicasOf(spec) === 0 || constraints.some((each) => each.includes("==")))
      this.#tasks = others;
    else if (others.length === this.#tasks.length)
      this.#tasks = [...others, { ...present(SWARM.tasks[0], "it ran"), ServiceID: id, NodeID }];
  }

  #tasks: readonly Task[] = SWARM.tasks;

  async #serve<Body>(method: string, answer: () => unknown): Promise<Body> {
    if (this.changesLeft === 0) throw new Error("killed");
    if (method !== "GET") this.changesLeft--;
    const body = await answer();
    if (method !== "GET") this.#settle();
    const names = this.containers.map((each) => each.split(" ")[1]);
    this.hadTwoWriters ||= new Set(names).size < names.length;
    return parseAnswer(JSON.stringify(body ?? null));
  }

  /** A second import finds the data of the first, so its new services wait for a snapshot. */
  #settle(): void {
    const { cluster } = this;
    for (let before = ""; before !== cluster.state.hash();) {
      before = cluster.state.hash();
      cluster.settle();
      takeSteps(cluster);
      endOrders(cluster, () => ({}));
    }
  }

  #swarm(path: string, body: object | undefined): unknown {
    const [id = ""] = /shop_[a-z]+/.exec(path) ?? [];
    if (path === "/nodes") return SWARM.nodes;
    if (path.startsWith("/tasks")) return this.#tasks.filter(({ ServiceID }) => ServiceID === id);
    if (body !== undefined) return this.change(id, (old) => ({ ...old, ...body }));
    return entry(present(this.specs.get(id), "it exists"));
  }

  async #orch(line: string, sent: object | undefined): Promise<unknown> {
    const containersOn = async (id: string): Promise<object[]> => {
      if (this.areEnginesSilent) throw new Error("silent");
      return this.containers
        .map((each) => each.split(" "))
        .flatMap(([side, serviceName, machine = ""]) =>
          idOf(machine) === id
            ? { serviceId: side === "swarm" ? serviceName : "own", serviceName, volumes: [] }
            : [],
        );
    };
    const { status, body } = await dockerRequest(this.cluster, line, sent, {
      node: { containersOn },
    });
    if (status >= 400 && status !== 404) throw new Error(body.message);
    return status === 404 ? null : body;
  }

  #view(path: string): unknown {
    const { state } = this.cluster;
    const job = state.jobs.get("shop");
    if (job === undefined) return null;
    if (path.startsWith("/v1/jobs")) return path.endsWith("/spec") ? job : jobView(state, job);
    return state
      .tasksOfJob("shop")
      .map(({ service, desired, state: now }) =>
        taskView({ service, desired, state: now, healthy: this.isHealthy }),
      );
  }
}

test.for([true, false])(
  "after a kill at any change, the group ends on one side, with its data (healthy at first: %s)",
  async (isHealthy) => {
    for (let changes = 1, isKilled = true; isKilled; changes++) {
      const site = Object.assign(new Site(), { isHealthy, changesLeft: changes });
      isKilled = (await site.move()).includes("killed");
      site.isHealthy = false;
      expect(site.containers.join()).not.toContain("m1");
      const isBack = (await site.move()).includes("as before");
      expect(site.containers).toEqual(isBack ? IN_SWARM : IN_ORCH);
      site.isHealthy = true;
      expect(await site.move()).toBe("");
      expect(site.containers).toEqual(IN_ORCH);
    }
  },
);

test.for([true, false])(
  "Swarm does not start beside a lost task (its node is silent: %s)",
  async (isSilent) => {
    const site = new Site();
    const result = await site.move("Waiting for health", () => {
      site.cluster.liveness("m2", "down");
      Object.assign(site, { strays: IN_ORCH, areEnginesSilent: isSilent });
      site.cluster.apply({ kind: "job-stop", job: "shop", service: null });
    });
    expect(result).toMatch(/still.*not complete/);
  },
);

test("orch does not start beside a container that Swarm has forgotten", async () => {
  const site = new Site();
  const result = await site.move("Stopping in Swarm", () => {
    const change = site.change.bind(site);
    site.change = (id, how) => {
      change(id, how);
      site.strays = IN_SWARM.slice(0, 1);
    };
  });
  expect(result).toContain("shop_db still runs in Swarm");
});

test("a deployment to Swarm during the move is not lost", async () => {
  const site = new Site();
  const deploy = (): void => site.change("shop_queue", (old) => ({ ...old, UpdateConfig: {} }));
  expect(await site.move("Stopping in Swarm", deploy)).toMatch(/have changed.*as before/);
  expect(site.containers).toEqual(IN_SWARM);
});

test("what has moved does not come back by scaling in Swarm, or by another import", async () => {
  const site = new Site();
  await site.move();
  site.change("shop_db", (old) => placed(old, 1, constraintsOf(old)));
  await site.orch.call("DELETE", "/services/shop_queue");
  await site.move();
  expect(site.containers).toEqual(["orch shop_db m2"]);
});

test("a way back that was killed is finished, even if the next import fails early", async () => {
  const site = Object.assign(new Site(), { isHealthy: false });
  // It removes two services, parks two, and starts one.
  await site.move("Going back", () => (site.changesLeft = 5));
  expect(site.containers).toHaveLength(1);
  expect(await site.move("Stopping in Swarm", () => present(null, "it works"))).toContain(
    "as before",
  );
  expect(site.containers).toEqual(IN_SWARM);
});
