import { expect, test } from "vitest";
import { Clock } from "../../../../conditions/condition.ts";
import { present } from "../../../../lib/assert.ts";
import { nextStep } from "../../../../scheduler/data/steps.ts";
import { openOperations } from "../../../../state/data/records.ts";
import { countVisits } from "../../../../test/costs/visits.ts";
import { idOf, serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { VOLUME } from "../../../../test/fixtures/maintenance.ts";
import { volumeFacts } from "./facts.ts";
import { causeOf } from "../reason.ts";
import { volumeData } from "./volume-data.ts";
import { withOwnData } from "../../../../test/fixtures/own-data.ts";

/** Counts the visits of each piece of work while a node with so many replicas is drained. */
async function visitsOf(kind: string, replicas: number): Promise<ReadonlyMap<string, number>> {
  const cluster = new TestCluster();
  cluster.admit("a");
  const reservations = { cpuMilli: 0, memoryMib: 0, diskMib: 0 };
  cluster.put(
    "j",
    withOwnData(
      serviceSpec("db", { replicas, reservations, volumes: kind === "named" ? [VOLUME] : [] }),
    ),
  );
  cluster.settle();
  for (const task of kind === "named" ? [] : cluster.live("j"))
    cluster.report(task, "running", { anonymous: ["/data"] });
  cluster.admit("b");
  cluster.apply({
    kind: "node-availability",
    node: idOf("a"),
    availability: "draining",
    withData: true,
  });
  const [{ state, now }, manager] = [cluster, idOf("a")];
  const move = present(openOperations(state)[0], "the drain moves the data");
  const job = present(state.jobs.get("j"), "it was put");
  const step = { operation: move.id, phase: move.phase, targets: [idOf("b")], failure: null };
  const works = {
    list: () => volumeData(state, null, { manager, timeMs: now }),
    conditions: () => volumeFacts(state, job, now, new Clock(now)),
    choose: () => nextStep({ state, now, manager, describe: causeOf }, move),
    apply: () => cluster.apply({ kind: "data-step", ...step }),
  };
  const visits = new Map<string, number>();
  for (const [name, work] of Object.entries(works))
    visits.set(name, await countVisits(async () => work(), [Clock.prototype, "isPast"]));
  expect([state.volumes.size, openOperations(state)[0]?.phase]).toEqual([replicas, "precopy"]);
  return visits;
}

test.each(["named", "anonymous"])(
  "twice as many replicas with %s volumes on a node cost at most four times as much",
  async (kind) => {
    const [few, many] = [await visitsOf(kind, 15), await visitsOf(kind, 30)];
    expect([...many].filter(([name, count]) => count > 4 * (few.get(name) ?? 0))).toEqual([]);
  },
);
