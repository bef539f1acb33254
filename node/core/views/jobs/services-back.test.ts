import { expect, test } from "vitest";
import { z } from "zod";
import {
  operationSchema,
  type OperationView,
  type OutcomeView,
} from "../../../../contract/data/volume-data.ts";
import { present } from "../../../../lib/assert.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { idOf, jobPut, serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { database, DataScene } from "../../../../test/fixtures/data-scenes.ts";
import { VOLUME } from "../../../../test/fixtures/maintenance.ts";
import { NEVER } from "../../../../test/fixtures/scenes.ts";
import { tokenCreate, withToken } from "../../../../test/fixtures/tokens.ts";
import { withOwnData } from "../../../../test/fixtures/own-data.ts";

const STEP_MS = 500;

function check(words: string): Pick<ServiceSpec, "health"> {
  const times = { intervalMs: null, timeoutMs: null, startPeriodMs: null, startIntervalMs: null };
  return { health: { test: ["CMD", ...words.split(" ")], retries: null, ...times } };
}

class Watched extends DataScene {
  get operation(): OperationView {
    const { index } = present(
      [...this.a.node.replica.state.dataOperations.values()].findLast((each) => !each.isScheduled),
      "there is an operation",
    );
    const [view] = z.array(operationSchema).parse(this.read({ kind: "data-operations", index }));
    return present(view, "it is listed");
  }

  /** Returns when the data is in place. */
  moveTo(name: string): this {
    this.world.keepsDelays = true;
    const request = {
      kind: "move",
      volume: "j_files",
      slot: 1,
      node: idOf(name),
      paths: [],
    } as const;
    this.write({ kind: "data-request", request, isScheduled: false });
    this.world.until("the move is done", () => this.operation.phase === "done");
    return this;
  }

  /** Replaces the data with its copy, and returns when that is in place. */
  recover(): this {
    this.world.keepsDelays = true;
    const rows = [...this.a.node.replica.state.keptData.values()];
    const { node, generation } = present(
      rows.find(({ kind }) => kind === "copy"),
      "it has a copy",
    );
    const from = { volume: "j_files", slot: 1, node, generation, despiteOwner: true };
    this.write({ kind: "data-request", request: { kind: "recover", ...from }, isScheduled: false });
    this.world.until("the recovery is done", () => this.operation.phase === "done");
    return this;
  }
}

function outcomeOf({ operation }: Watched): OutcomeView {
  return present(operation.outcome, "the manager judges");
}

/** Returns the first outcome that a command would act on, and how long it took. */
const ending = (scene: Watched): OutcomeView & { readonly afterMs: number } => {
  for (let afterMs = 0; afterMs < 700_000; afterMs += STEP_MS) {
    const outcome = outcomeOf(scene);
    if (outcome.state !== "in-progress") return { ...outcome, afterMs };
    scene.world.pass(STEP_MS);
  }
  throw new Error("There is no outcome");
};

test.each([
  [{}, 5_000],
  [{ update: { monitorMs: 20_000 } }, 20_000],
])("a service with %j is back after %i ms", (changes, monitorMs) => {
  const end = ending(new Watched().startOnB(database(undefined, changes)).moveTo("c"));
  expect(end).toMatchObject({ state: "succeeded", running: ["j.db"], conditions: [] });
  expect(end.afterMs).toBeGreaterThanOrEqual(monitorMs - STEP_MS);
  expect(end.afterMs).toBeLessThan(monitorMs + 3_000);
});

test.each([
  ["exit 1 after 1500", {}, "keeps-failing"],
  ["exit 1 after 4000", {}, "keeps-failing"],
  ["exit 1 after 4000", check("pass"), "keeps-failing"],
  ["exit 1 after 15000", { update: { monitorMs: 20_000 } }, "keeps-failing"],
  ["exit 1 after 3000", NEVER, "task-failed"],
])('a service that runs "%s" with %j is never back', (command, changes, code) => {
  const scene = new Watched().startOnB(database(undefined, changes));
  scene.commands.set("db", command);
  const end = ending(scene.moveTo("c"));
  expect(end).toMatchObject({ state: "failed", running: [], conditions: [{ code }] });
  expect(end.afterMs).toBeLessThan(120_000);
});

test("a client may crash while its database takes minutes to start", () => {
  const web = serviceSpec("web", { volumes: [VOLUME] });
  const scene = new Watched().startOnB(database(undefined, check("pass after 200000")), web);
  scene.commands.set("web", "exit 1 after 500");
  scene.moveTo("c");
  while (!scene.tasks.some(({ healthy, node }) => healthy === true && node === idOf("c"))) {
    expect(outcomeOf(scene).state).toBe("in-progress");
    scene.world.pass(STEP_MS);
  }
  expect(scene.tasks.some(({ attempts }) => attempts > 3)).toBe(true);
  scene.commands.clear();
  expect(ending(scene)).toMatchObject({ state: "succeeded", running: ["j.db", "j.web"] });
});

test("stopped services and finished work do not count", () => {
  const others = [
    serviceSpec("idle", { volumes: [VOLUME], replicas: 0 }),
    serviceSpec("work", { volumes: [VOLUME], type: "batch", command: ["exit", "0"], ...NEVER }),
  ];
  const end = ending(new Watched().startOnB(database(), ...others).moveTo("c"));
  expect(end).toMatchObject({ state: "succeeded", running: ["j.db"] });
  expect(end.afterMs).toBeLessThan(10_000);
});

test("a replica that waits for another dead node does not count", () => {
  const scene = new Watched("bcd");
  scene.write({ kind: "node-availability", node: idOf("a"), availability: "cordoned" });
  scene.deploy(withOwnData(database(undefined, { replicas: 2 })));
  const [first = "", second = ""] = [1, 2].map((slot) =>
    scene.tasks.find((task) => task.slot === slot)?.node?.slice(3),
  );
  scene.lose(second);
  scene.moveTo("bcd".replace(first, "").replace(second, ""));
  expect(ending(scene)).toMatchObject({ state: "succeeded", running: ["j.db"] });
});

test.each([
  ["sleep", "succeeded"],
  ["exit 1 after 2000", "failed"],
])('a service in a paused update that runs "%s" has %s', (command, state) => {
  const scene = new Watched().startOnB(database({ copies: 1 }));
  const update = { failureAction: "pause" } as const;
  expect(scene.deploy(database({ copies: 1 }, { command: ["exit", "1"], update }))).toBe(
    "update-paused",
  );
  scene.commands.set("db", command);
  expect(ending(scene.recover())).toMatchObject({ state });
});

test("an update that begins after the move does not hide a crash", () => {
  const scene = new Watched().startOnB(database());
  scene.commands.set("db", "exit 1 after 2000");
  scene.moveTo("c").write(jobPut("j", database(undefined, { command: ["other"] })));
  expect(ending(scene)).toMatchObject({ state: "failed" });
});

test("a client that still crashes after its database is healthy fails soon", () => {
  const web = serviceSpec("web", { volumes: [VOLUME] });
  const scene = new Watched().startOnB(database(undefined, check("pass after 60000")), web);
  scene.commands.set("web", "exit 1 after 500");
  scene.moveTo("c").world.pass(150_000);
  scene.world.until("a crash", () => scene.tasks.some(({ pause }) => pause === "restart"));
  expect(scene.operation.outcome).toMatchObject({ state: "failed", running: ["j.db"] });
});

test("a token does not learn why a service of another job is not back", () => {
  const shared = { ...VOLUME, engineName: "j_files" } as const;
  const scene = new Watched().startOnB(database());
  scene.write(jobPut("other", serviceSpec("web", { volumes: [shared], ...NEVER })));
  scene.write(tokenCreate("j", { role: "view", jobs: ["j"] }));
  scene.world.pass(10_000);
  scene.commands.set("web", "exit 7");
  scene.moveTo("c").world.pass(10_000);
  const { index, outcome } = scene.operation;
  expect(outcome?.conditions[0]?.cause).toContain("other.web.1");
  const query = { kind: "data-operations", index } as const;
  const id = scene.a.request({ kind: "read", query, stale: false, ...withToken("j") }, 5_000);
  scene.world.until("an answer", () => scene.a.replies.has(id));
  const conditions = [{ cause: "It belongs to another job", task: null }];
  expect(scene.a.answer(id)).toMatchObject({
    body: [{ outcome: { state: "failed", conditions } }],
  });
});
