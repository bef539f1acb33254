import * as fc from "fast-check";
import { expect, test } from "vitest";
import { textOf } from "../../features/notify/formats.ts";
import { isProblem } from "../../../conditions/condition.ts";
import { PLANNED_MS } from "../../../conditions/planned.ts";
import { problemKey } from "../../../conditions/sightings.ts";
import { present } from "../../../lib/assert.ts";
import { MAX_OUTBOX, MAX_RECEIVERS, type Notification } from "../../../state/receivers.ts";
import { every } from "../../../test/fixtures/calendar.ts";
import { idOf, jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { database, DataScene, FULL } from "../../../test/fixtures/data-scenes.ts";
import { Power } from "../../../test/fixtures/reboot-scenes.ts";
import { NEVER } from "../../../test/fixtures/scenes.ts";

const MINUTE_MS = 60_000;
const web = serviceSpec("web", { replicas: 3 });

/** Whole nodes with the receiver `ops`. */
class Heard extends DataScene {
  constructor(workers = "bc", mayVote = false) {
    super(workers, mayVote);
    this.add("ops");
  }

  add(name: string): void {
    const labels = { settings: JSON.stringify({ kind: "json", host: "h", delayMs: 30_000 }) };
    const secret = { name: `notify:${name}`, data: "A".repeat(80), labels, ifVersion: null };
    this.write({ kind: "secret-put", ...secret });
  }

  row(name = "ops") {
    return present(this.manager.node.replica.state.receivers.get(name), "it was added");
  }

  /** Lets time pass, and accepts all notifications. */
  take(ms = 0, receiver = "ops"): readonly Notification[] {
    this.world.pass(ms);
    const { outbox } = this.row(receiver);
    for (const { id } of outbox)
      this.write({ kind: "receiver-delivery", receiver, id, failure: null });
    return outbox;
  }

  /** Like `take`, with a line of codes for each notification. */
  hear(ms: number, receiver = "ops"): readonly string[] {
    return this.take(ms, receiver).map(({ problems, resolved }) =>
      [...problems.map(({ code }) => `+${code}`), ...resolved.map(({ code }) => `-${code}`)].join(
        " ",
      ),
    );
  }
}

test("a dead server with data is one message after 30 s, and its return is one more", () => {
  const scene = new Heard("bc", true).startOnB(database({ copies: 1, everyMs: 60_000 }));
  scene.kill("b");
  expect(scene.hear(28_000)).toEqual([]);
  const [message] = scene.take(8_000);
  expect(message?.problems).toMatchObject([
    { code: "node-down", remedy: { arguments: ["node", "rm", "b"] } },
    { code: "quorum-at-risk" },
    { code: "data-unavailable", severity: "critical", cause: expect.stringContaining("b") },
  ]);
  scene.revive("b");
  expect(scene.hear(MINUTE_MS)).toEqual(["-node-down -quorum-at-risk -data-unavailable"]);
  scene.kill("c");
  expect(scene.hear(40_000)).toHaveLength(1);
  scene.revive("c");
  expect(scene.take(MINUTE_MS)).toMatchObject([{ ongoing: 0 }]);
});

test("a copy that becomes late for lack of a dead server is no further message", () => {
  const scene = new Heard().startOnB(database({ copies: 2, everyMs: 20_000 }));
  scene.kill("c");
  expect(scene.hear(3 * MINUTE_MS)).toEqual(["+node-down"]);
  expect(scene.problems).toContain("copy-late");
  // It is one of its own if it outlasts its cause.
  scene.reports.set("fetch", { result: { failure: FULL } });
  scene.revive("c");
  expect(scene.hear(MINUTE_MS)).toEqual(["+copy-late -node-down"]);
});

test("a second dead server is news, and a short outage is none", () => {
  const scene = new Heard("bcde");
  scene.deploy(web);
  scene.lose("b");
  scene.revive("b");
  expect(scene.hear(MINUTE_MS)).toEqual([]);
  scene.kill("b");
  expect(scene.hear(MINUTE_MS)).toEqual(["+node-down"]);
  scene.kill("c");
  expect(scene.take(MINUTE_MS)).toMatchObject([{ ongoing: 1, problems: [{ code: "node-down" }] }]);
});

test("the next manager has the same notification, and repeats no problem", () => {
  const scene = new Heard("bcde", true);
  const [first, other] = [scene.manager.facts.name, "e"];
  scene.kill(other);
  scene.world.pass(MINUTE_MS);
  const waiting = scene.row().outbox;
  expect(waiting).toHaveLength(1);
  scene.kill(first);
  const [same, next, ...rest] = scene.take(2 * MINUTE_MS);
  expect([same]).toEqual(waiting);
  expect(next?.problems[0]).toMatchObject({ subject: { name: first } });
  expect(next?.problems.map(({ subject }) => subject.name)).not.toContain(other);
  expect(rest).toEqual([]);
});

test.each([
  [20_000, 20_000],
  [45_000, 45_000],
  [45_000, 150_000],
])("a server that is down for %i ms and up for %i ms, again and again", (downMs, upMs) => {
  const scene = new Heard("b");
  const heard = [];
  for (let round = 0; round < 8; round++) {
    scene.kill("b");
    scene.world.pass(downMs);
    scene.revive("b");
    heard.push(...scene.hear(upMs - 15_000));
  }
  expect(heard.at(-1)).toBe("+node-down");
  expect(heard.length).toBeLessThanOrEqual(5);
  expect(scene.hear(9 * MINUTE_MS)).toEqual(["-node-down"]);
});

test("a node that must wait after many failures is not said to be gone", () => {
  const scene = new Heard("bc");
  for (let round = 0; round < 4; round++) {
    scene.lose("b");
    expect(scene.conditions()[0]).toMatchObject({ code: "node-down", remedy: expect.anything() });
    scene.revive("b");
  }
  const waits = {
    code: "node-down",
    cause: expect.stringContaining("answers again"),
    remedy: null,
  };
  expect(scene.conditions()[0]).toMatchObject(waits);
});

test("a reboot is silent, but a machine that stays off is reported", () => {
  const scene = new Heard("bc", true).startOnB(database());
  const power = new Power(scene);
  power.shutDown("b");
  expect(scene.hear(3 * MINUTE_MS)).toEqual([]);
  expect(scene.problems).toContain("data-unavailable");
  power.boot("b");
  expect(scene.hear(MINUTE_MS)).toEqual([]);
  power.shutDown("b");
  expect(scene.hear(PLANNED_MS + MINUTE_MS)).toEqual([expect.stringContaining("+node-down")]);
});

test("a reboot does not hide the death of another machine, and a drained one may be off", () => {
  const scene = new Heard("bcd");
  scene.deploy(web);
  scene.write({ kind: "node-availability", node: idOf("d"), availability: "draining" });
  scene.world.pass(MINUTE_MS);
  scene.kill("d");
  new Power(scene).shutDown("b");
  scene.kill("c");
  const named = scene.take(MINUTE_MS).flatMap(({ problems }) => problems);
  expect(named.flatMap(({ subject }) => (subject.kind === "node" ? subject.name : []))).toEqual([
    "c",
  ]);
});

test("neither a reboot nor a dead node hides a later outage that it has not caused", () => {
  const constraints = [{ attribute: "node.name", operator: "==", value: "c" }] as const;
  const scene = new Heard().startOnB(database());
  scene.write(jobPut("k", serviceSpec("app", { ...NEVER, constraints })));
  const crash = (job: string, service: string) => {
    const tasks = scene.manager.node.replica.state.tasksOfJob(job);
    const task = present(
      tasks.findLast((each) => each.service === service),
      "it runs",
    );
    scene.machine("c").crashTask(task.id);
  };
  scene.deploy(database(), serviceSpec("app", { ...NEVER, constraints }));
  new Power(scene).shutDown("b");
  crash("k", "app");
  expect(scene.hear(MINUTE_MS)).toEqual(["+task-failed"]);
  expect(scene.hear(PLANNED_MS + 3 * MINUTE_MS)).toEqual(["+node-down +data-unavailable"]);
  crash("j", "app");
  expect(scene.hear(MINUTE_MS)).toEqual(["+task-failed"]);
});

test("a failed deployment is reported at once, even if the next one follows at once", () => {
  const scene = new Heard();
  scene.deploy(web);
  expect(scene.deploy({ ...web, command: ["exit", "1"] })).toBe("update-rolled-back");
  expect(scene.hear(2_000)).toEqual(["+deployment-failed +update-rolled-back"]);
  scene.deploy({ ...web, command: ["exit", "2"] });
  scene.write(jobPut("j", { ...web, environment: { A: "1" } }));
  expect(scene.hear(2 * MINUTE_MS)).toEqual(["+deployment-failed", "-update-rolled-back"]);
});

test.for(["rollback", "pause"] as const)(
  "people read once of an update that ends in a %s",
  (failureAction) => {
    const scene = new Heard();
    scene.deploy(web);
    scene.deploy({ ...web, command: ["exit", "1"], update: { failureAction } });
    const texts = scene.take(2_000).map((each) => textOf({ ...each, cluster: "c", sender: "a" }));
    expect(texts.join().match(/failed, because/g)).toHaveLength(1);
  },
);

test("each failed run is reported at once, but at most one in an hour", () => {
  const scene = new Heard("");
  const nightly = {
    ...NEVER,
    type: "batch",
    schedule: every(1e9),
    command: ["exit", "1"],
  } as const;
  scene.deploy(serviceSpec("nightly", nightly));
  const run = () => {
    scene.write({ kind: "job-trigger", job: "j", service: "nightly" });
    return scene.hear(10_000);
  };
  expect(run()).toEqual(["+run-failed"]);
  expect(scene.conditions()[0]?.cause).toMatch(/on a\b.*code 1.* Run 1 has failed/u);
  expect(scene.hear(61 * MINUTE_MS)).toEqual([]);
  expect([run(), run()]).toEqual([["+run-failed"], []]);
  scene.commands.set("nightly", "exit 0");
  expect([...run(), ...scene.hear(MINUTE_MS)]).toEqual(["-run-failed"]);
});

test("a mute holds back a late backup, which is reported when the mute ends", () => {
  const scene = new Heard().startOnB(database());
  scene.write({ kind: "receiver-mute", receiver: null, forMs: 5 * MINUTE_MS });
  scene.reports.set("upload", { result: { failure: FULL } });
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  const target = { name: "far", repository: "/far", everyMs: 1e7, keep };
  scene.write({ kind: "backup-target-put", target });
  expect(scene.hear(4 * MINUTE_MS)).toEqual([]);
  const [message, ...rest] = scene.take(2 * MINUTE_MS);
  expect(message?.problems.at(-1)).toMatchObject({
    code: "backup-late",
    cause: expect.stringContaining(FULL.message),
    remedy: { arguments: ["backup", "run", "far"] },
  });
  expect(rest).toEqual([]);
});

test("a receiver that fails is a problem for the others, and its outbox is bounded", () => {
  const scene = new Heard("b");
  scene.add("deaf");
  scene.write({ kind: "receiver-delivery", receiver: "deaf", id: null, failure: "it answers 500" });
  expect(scene.hear(MINUTE_MS)).toEqual(["+receiver-failing"]);
  expect(scene.row("deaf").outbox).toEqual([]);
  for (let i = 0; i < MAX_OUTBOX + 3; i++) {
    scene.deploy(serviceSpec("web", { ...NEVER, command: ["exit", String(i + 1)] }));
    expect(scene.hear(2_000).join()).toContain("+deployment-failed");
  }
  expect(scene.take(0, "deaf")).toHaveLength(MAX_OUTBOX);
  const [summary] = scene.take(2_000, "deaf");
  expect(summary?.problems.filter(({ code }) => code === "deployment-failed")).toHaveLength(3);
  expect(scene.problems).not.toContain("receiver-failing");
});

test("the manager reports the end of a lost quorum of which a log holder has told", () => {
  const scene = new Heard("");
  const subject = { kind: "cluster", name: "" } as const;
  const lost = { subject, code: "no-quorum", severity: "critical", summary: "s" } as const;
  scene.write({ kind: "receiver-told", receiver: "ops", ...lost });
  expect(scene.hear(70_000)).toEqual(["-no-quorum"]);
});

test("receivers are limited, need settings, and go with their secrets", () => {
  const scene = new Heard("");
  for (let i = 1; i < MAX_RECEIVERS; i++) scene.add(`r${i}`);
  expect(() => scene.add("more")).toThrow("at most 10 receivers");
  const secret = { name: "notify:ops", ifVersion: null };
  expect(() => scene.write({ kind: "secret-put", ...secret, data: "AAAA" })).toThrow("no settings");
  scene.write({ kind: "secret-remove", ...secret });
  expect(() => scene.write({ kind: "secret-remove", ...secret })).toThrow('no receiver "ops"');
  scene.add("more");
});

function checkStory(steps: readonly { node: string; waitMs: number }[]): void {
  const scene = new Heard("bc", true).startOnB(database({ copies: 1 }), web);
  const open = new Set<string>();
  const listen = (ms: number) => {
    for (const { problems, resolved } of scene.take(ms)) {
      for (const each of resolved) expect(open.delete(problemKey(each))).toBe(true);
      for (const each of problems) open.add(problemKey(each));
    }
  };
  for (const { node, waitMs } of steps) {
    scene.kill(node);
    listen(waitMs);
    expect(waitMs < 40_000 || open.has(`node ${node} away`)).toBe(true);
    scene.revive(node);
  }
  listen(3 * MINUTE_MS);
  expect(open).toEqual(new Set(scene.conditions().filter(isProblem).map(problemKey)));
}

test("whatever dies and returns, a receiver's picture ends as the truth, with no invented end", async () => {
  const waitMs = fc.constantFrom(5_000, 25_000, 33_000, 45_000);
  const step = fc.record({ node: fc.constantFrom("a", "b", "c"), waitMs });
  const steps = fc.array(step, { minLength: 2, maxLength: 3 });
  await fc.assert(fc.property(steps, checkStory), { numRuns: 4 });
});

test("a recovery that has lost writes sends their span and their place", () => {
  const recover = { afterMs: 70_000, maxAgeMs: 3_600_000 };
  const scene = new Heard();
  scene.startOnB(database({ copies: 1, recover }, { partition: "at-most-one" })).lose("b");
  const problems = scene.take(4 * MINUTE_MS).flatMap((each) => each.problems);
  expect(problems.filter(({ code }) => code === "writes-lost")).toMatchObject([
    { cause: expect.stringMatching(/copy of .* UTC.* until .* UTC are only on b/) },
  ]);
});
