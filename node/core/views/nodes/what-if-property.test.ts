import { expect, test } from "vitest";
import { isUp } from "../../../../state/tasks/task.ts";
import type { Consequence, NodeLossView } from "../../../../contract/what-if.ts";
import { copiesOf } from "../../../../state/data/kept.ts";
import { usesOf } from "../../../../state/data/protection.ts";
import { keyOf } from "../../../../state/data/records.ts";
import type { VolumeRecord } from "../../../../state/tasks/volume.ts";
import { idOf } from "../../../../test/fixtures/cluster.ts";
import { LossScene, randomLayout } from "../../../../test/fixtures/loss-scenes.ts";
import { snippetsOf } from "../../../api/what-if-snippets.ts";
import { TICK_MS } from "../../timing.ts";

/** The single ones have found bugs. WHAT_IF_SEEDS=100-200 tries other clusters. */
const USUAL_SEEDS = "1-3,8,25,38,42,48,51,58,119";
const SEEDS = (process.env["WHAT_IF_SEEDS"] ?? USUAL_SEEDS).split(",").flatMap((range) => {
  const [first = 1, last = first] = range.split("-").map(Number);
  return Array.from({ length: last - first + 1 }, (_, i) => first + i);
});
/** An election, the verdict on the node, and the steps of a recovery come on top of each wait. */
const SLACK_MS = 20_000;
/** It exceeds each wait that the random files ask for, and the wait for a dependency. */
const WATCH_MS = 130_000;
const SLOW = { timeout: 180_000 };

/** The findings in the words of `killAndWatch`. */
function predicted({ findings }: NodeLossView): readonly string[] {
  const lines = findings.flatMap(({ code, services, data }) => {
    if (data !== null) return `${code} ${keyOf(data)}`;
    return services.length === 0 ? code : services.map((service) => `${code} ${service}`);
  });
  return lines.toSorted();
}

/** Cuts the node's power. Returns what follows, and for how long each service had no container. */
function killAndWatch(
  scene: LossScene,
  name: string,
): { lines: readonly string[]; gapsMs: ReadonlyMap<string, number> } {
  const { state, world } = scene;
  const [before, index] = [scene.running(), state.lastIndex];
  const owned = [...state.volumes.values()].filter((it) => it.node === idOf(name) && it.isUsed);
  const isReplicated = (record: VolumeRecord): boolean =>
    usesOf(state, record).some(({ service }) => service.startsEmptyAfterMs !== undefined) &&
    [...state.volumes.values()].some((it) => it.name === record.name && it.node !== record.node);
  const leaders = state.tasksOfNode(idOf(name)).filter(({ isActive }) => isActive);
  const lines = owned
    .filter((record) => !isReplicated(record))
    .map((it) => `${copiesOf(state, it).length > 0 ? "writes" : "data"}-lost ${keyOf(it)}`);
  for (const spec of state.jobs.get("r")?.spec.services ?? []) {
    const up = state.tasksOfJob("r").filter((it) => it.service === spec.name && isUp(it));
    const left = up.filter(({ node }) => node !== idOf(name)).length;
    if (spec.active && spec.replicas === 3 && left === 1 && up.length > 1)
      lines.push(`undecided r.${spec.name}`);
  }
  const gapsMs = new Map<string, number>();
  scene.kill(name);
  for (let passedMs = 0; passedMs < WATCH_MS; passedMs += TICK_MS) {
    const now = scene.running();
    for (const service of before.keys())
      if (!now.has(service)) gapsMs.set(service, (gapsMs.get(service) ?? 0) + TICK_MS);
    world.pass(TICK_MS);
  }
  const manager = [...world.machines.values()].find((it) => it.isUp && it.node.isManager);
  if (manager === undefined) lines.push("quorum-lost");
  const after = manager?.node.replica.state ?? state;
  const recovered = owned
    .filter((record) => after.volumes.get(keyOf(record))?.node !== record.node)
    .flatMap((record) => usesOf(state, record).map((it) => `${it.job.name}.${it.service.name}`));
  const victims = new Set(
    (manager?.events ?? []).flatMap(({ index: at, job, service, message }) =>
      at > index && typeof message !== "string" && message.code === "preempted"
        ? `${job}.${service}`
        : [],
    ),
  );
  for (const [service, count] of before) {
    const [job = "", own] = service.split(".");
    const type = state.jobs.get(job)?.spec.services.find((it) => it.name === own)?.type;
    const left = scene.running().get(service) ?? 0;
    if (victims.has(service)) lines.push(`preempted ${service}`);
    const isLed = leaders.some((task) => task.job === job && task.service === own);
    const isStuck =
      isLed && !after.tasksOfJob(job).some((it) => it.isActive && it.node !== idOf(name));
    if (left === 0 || isStuck) lines.push(`service-stops ${service}`);
    else if (isLed && !gapsMs.has(service)) lines.push(`service-fails-over ${service}`);
    else if (gapsMs.has(service))
      lines.push(`service-${recovered.includes(service) ? "recovers" : "pauses"} ${service}`);
    const isShort = type === "system" ? victims.has(service) : left < count;
    if (left > 0 && !isStuck && isShort) lines.push(`replicas-missing ${service}`);
  }
  return { lines: lines.toSorted(), gapsMs };
}

test.each(SEEDS)("the loss of each node of cluster %i is as predicted", SLOW, (seed) => {
  const layout = randomLayout(seed);
  for (const name of ["a", ...Object.keys(layout.nodes)]) {
    const scene = new LossScene(layout);
    const hash = scene.state.hash();
    const view = scene.whatIf(name);
    expect(scene.state.hash()).toBe(hash);
    const { lines, gapsMs } = killAndWatch(scene, name);
    expect(predicted(view), `if ${name} dies`).toEqual(lines);
    for (const { services, waitMs } of view.findings)
      for (const service of waitMs === null ? [] : services) {
        const lateMs = (gapsMs.get(service) ?? 0) - (waitMs ?? 0);
        expect(lateMs, `${service} if ${name} dies`).toBeGreaterThanOrEqual(0);
        expect(lateMs, `${service} if ${name} dies`).toBeLessThan(SLACK_MS);
      }
  }
});

function isAbout(old: Consequence): (finding: Consequence) => boolean {
  return ({ code, data, services }) =>
    code === old.code &&
    (data && keyOf(data)) === (old.data && keyOf(old.data)) &&
    (services.length === 0 || services.some((each) => old.services.includes(each)));
}

test.each(SEEDS)("each advice for cluster %i removes its finding", SLOW, (seed) => {
  const layout = randomLayout(seed);
  const first = new LossScene(layout);
  for (const name of first.names) {
    // Findings often share their advice, and following it again would give the same cluster.
    const afterAdvice = new Map<string, NodeLossView>();
    for (const finding of first.whatIf(name).findings) {
      if (finding.prevention === null) continue;
      const advice = JSON.stringify([finding.prevention.edits, finding.prevention.arguments]);
      if (!afterAdvice.has(advice)) {
        const scene = new LossScene(layout);
        scene.follow(finding.prevention, name);
        afterAdvice.set(advice, scene.whatIf(name));
      }
      const left = afterAdvice.get(advice)?.findings.filter(isAbout(finding));
      expect(left, `if ${name} dies: ${JSON.stringify(finding)}`).toEqual([]);
    }
  }
});

test.each(SEEDS)("the snippets for cluster %i remove their findings", SLOW, async (seed) => {
  const layout = randomLayout(seed);
  const first = new LossScene(layout);
  const snippetsFor = (names: readonly string[]) =>
    snippetsOf(
      names.map((name) => first.whatIf(name)),
      async (job) => first.state.jobs.get(job)?.spec,
    );
  // Tasks may move, so only the findings of one node can be followed. Here the file must be valid.
  new LossScene(layout).paste(await snippetsFor(first.names));
  for (const name of first.names) {
    const mended = first
      .whatIf(name)
      .findings.filter(({ prevention }) => prevention?.arguments === null);
    if (mended.length === 0) continue;
    const scene = new LossScene(layout);
    scene.paste(await snippetsFor([name]));
    const { findings } = scene.whatIf(name);
    const left = mended.flatMap((finding) => findings.filter(isAbout(finding)));
    expect(left, `if ${name} dies`).toEqual([]);
  }
});
