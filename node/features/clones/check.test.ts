import { expect, test } from "vitest";
import { isReady } from "../../../state/data/verdict.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { CloneScene, VERIFICATION } from "../../../test/fixtures/clone-scenes.ts";
import { idOf } from "../../../test/fixtures/cluster.ts";
import { database } from "../../../test/fixtures/data-scenes.ts";
import { NEVER } from "../../../test/fixtures/scenes.ts";
import { checkClone } from "./check.ts";
import type { Probes } from "./probes.ts";

const WEB = { ports: [{ container: 80, host: 8080, protocol: "tcp" }] } as const;
const CHECKED = { ...WEB, verify: ["CMD-SHELL", "test -s db"] };

/** How the clone differs from an original that listens on port 80 and answers 200. */
interface Behaviour {
  readonly command?: string;
  readonly ports?: readonly number[];
  readonly status?: number;
  readonly code?: number;
  /** It behaves like the original from then on. */
  readonly untilMs?: number;
}

async function verdictOn(changes: Partial<ServiceSpec>, behaviour: Behaviour) {
  const scene = new CloneScene().startOnB(database(undefined, changes)).addTarget();
  if (behaviour.command !== undefined) scene.commands.set("db", behaviour.command);
  const clone = scene.beginVerification().reach("check", VERIFICATION);
  let nowMs = 0;
  const of = ({ job }: { job: string }): Behaviour =>
    job === VERIFICATION && nowMs < (behaviour.untilMs ?? Infinity) ? behaviour : {};
  const probes: Probes = {
    ports: (task) => Promise.resolve(of(task).ports ?? [80, 40_000]),
    status: (task) => Promise.resolve(of(task).status ?? 200),
    exec: (task) => Promise.resolve({ code: of(task).code ?? 0, output: "no rows" }),
    lastLines: () => Promise.resolve("its log"),
  };
  const pause = (waitMs: number) => {
    nowMs += waitMs;
    return Promise.resolve(scene.world.pass(waitMs));
  };
  const checking = {
    probes,
    pause,
    state: () => scene.state,
    nowMs: () => scene.manager.node.timeMs,
  };
  const failure = await checkClone(clone, checking);
  return failure && `${failure.message} [${String(failure.details["output"])}]`;
}

test.each<[string, Partial<ServiceSpec>, Behaviour]>([
  ["works", WEB, {}],
  ["redirects", WEB, { status: 302 }],
  ["replays its log for minutes", {}, { ports: [], untilMs: 200_000 }],
  ["answers 503 for a while", WEB, { status: 503, untilMs: 100_000 }],
  ["passes its own check, whatever it answers", CHECKED, { status: 500 }],
])("a clone that %s is proof", async (_, changes, behaviour) => {
  expect(await verdictOn(changes, behaviour)).toBeNull();
});

test.each<[string, Partial<ServiceSpec>, Behaviour, RegExp]>([
  ["ends at once", {}, { command: "exit 1" }, /exited with code 1.*\[its log]/],
  ["ends with 0", NEVER, { command: "exit 0" }, /does not keep running/],
  ["listens only on a random port", {}, { ports: [40_000] }, /does not listen on port 80,/],
  ["answers 500", WEB, { status: 500 }, /answers 500 at \/, and the original 200/],
  ["fails its own check", CHECKED, { code: 3 }, /exited with 3 \[no rows]/],
])("a clone that %s is none", async (_, changes, behaviour, message) => {
  expect(await verdictOn(changes, behaviour)).toMatch(message);
});

/** The clone's node is away from `fromMs` on. Returns the clone once its check has ended. */
async function checkedDespiteAbsence(fromMs: number, awayMs: number) {
  const scene = new CloneScene().startOnB(database(undefined, CHECKED)).addTarget();
  const clone = scene.beginVerification().reach("check", VERIFICATION);
  const name = clone.data[0]?.node.slice(3) ?? "";
  let [nowMs, watchedMs] = [0, 0];
  const isAway = () => nowMs >= fromMs && nowMs < fromMs + awayMs;
  const probes: Probes = {
    ports: () => Promise.resolve([80]),
    status: () => Promise.resolve(200),
    exec: () => {
      if (!isAway() && watchedMs < 5_000) throw new Error("It is asked before it has kept running");
      return Promise.resolve({ code: isAway() ? null : 0, output: "" });
    },
    lastLines: () => Promise.resolve(""),
  };
  const pause = (waitMs: number) => {
    if (nowMs === fromMs) scene.kill(name);
    if (nowMs === fromMs + awayMs) scene.revive(name, 0);
    const isDown = !isReady(scene.state, idOf(name));
    [nowMs, watchedMs] = [nowMs + waitMs, isDown ? 0 : watchedMs + waitMs];
    scene.world.pass(waitMs);
    const isOver = scene.clone(VERIFICATION).phase !== "check";
    return isOver ? Promise.reject(new Error("over")) : Promise.resolve();
  };
  await checkClone(clone, {
    probes,
    pause,
    state: () => scene.state,
    nowMs: () => scene.manager.node.timeMs,
  }).then(
    (failure) => {
      const check = { index: clone.index, failure };
      return scene.write({ kind: "clone-remove", job: VERIFICATION, check });
    },
    (error: Error) => expect(error.message).toBe("over"),
  );
  return scene.clone(VERIFICATION);
}

test.each([0, 2_000, 5_000].flatMap((fromMs) => [2_000, 20_000, 50_000].map((ms) => [fromMs, ms])))(
  "a node that leaves after %i ms, for %i ms, raises no doubt about the backup",
  async (fromMs = 0, awayMs = 0) => {
    const { proof, doubt } = await checkedDespiteAbsence(fromMs, awayMs);
    expect([doubt, proof?.dataAtMs]).toEqual([undefined, 1]);
  },
);

test("a node that stays away fails the verification, and is named", async () => {
  const { doubt } = await checkedDespiteAbsence(2_000, Infinity);
  expect(doubt?.failure).toMatchObject({ code: "unreachable", message: "Node b is down" });
});
