import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { UsageHistoryView } from "../../contract/usage.ts";
import { present } from "../../lib/assert.ts";
import { USAGE_FOLDER } from "../../node/features/usage/build.ts";
import { loadUsage } from "../../node/features/usage/files.ts";
import { MINUTE_MS, UsageTable } from "../../node/features/usage/table.ts";
import { Dates } from "../chaos/dates.ts";
import { RealCluster, type RealNode, sleepers } from "../fixtures/real-cluster.ts";

/* The usage history of real nodes, whose date the test moves. The tests build on each other. */

const dates = new Dates();
let cluster: RealCluster;
/** A node that is never killed. */
let other: RealNode;

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 3, environment: dates.environment });
  await cluster.voting(3);
  await cluster.put(cluster.node(1), "shop", sleepers(3));
  await cluster.settled("shop", 3);
});

afterAll(() => cluster?.stop());

function read(node: RealNode, query: string): Promise<UsageHistoryView> {
  return node.get(`/v1/usage?${query}`);
}

/** The values of the minutes that began before `untilMs`, without the gaps. */
function before(
  history: UsageHistoryView,
  figure: "tasks" | "memoryMib",
  untilMs: number,
): number[] {
  const steps = Math.ceil((untilMs - Date.parse(history.from)) / history.stepMs);
  return history.series[0]?.figures[figure]?.slice(0, steps).filter((each) => each !== null) ?? [];
}

async function memoryOf(asked: RealNode, { name }: RealNode): Promise<number> {
  return before(await read(asked, `of=node&name=${name}`), "memoryMib", Infinity)[0] ?? 0;
}

/** Whether the node's files have its task in the minute of that time. */
async function hasSaved({ dataDir }: RealNode, untilMs: number): Promise<boolean> {
  const [table, last] = [new UsageTable(), Math.floor(untilMs / MINUTE_MS)];
  await loadUsage(join(dataDir, USAGE_FOLDER), table, last);
  const span = { from: last, step: 1, steps: 1, last };
  return table.steps("service", "shop.web", span).length === 1;
}

test("the history outlives a killed manager, and is whole again when it returns", async () => {
  const tasksAt = async (node: RealNode, untilMs: number): Promise<number> =>
    Math.max(...before(await read(node, "of=job&name=shop"), "tasks", untilMs));
  let untilMs = 0;
  const isWhole = async (): Promise<boolean> => {
    const { from, steps, series } = await read(cluster.node(1), "of=job&name=shop");
    untilMs = Date.parse(from) + steps * MINUTE_MS - 1;
    return series[0]?.figures.tasks?.at(-1) === 3;
  };
  await expect.poll(isWhole, { timeout: 90_000 }).toBe(true);
  for (const { name } of cluster.nodes) dates.set(name, 10 * MINUTE_MS);
  // The date of the cluster follows with the next entry of the log.
  await cluster.put(cluster.node(1), "other", sleepers(0));
  for (const node of cluster.nodes) await expect.poll(() => hasSaved(node, untilMs)).toBe(true);

  const dead = await cluster.manager();
  await dead.end("SIGKILL");
  other = present(cluster.running[0], "two nodes run");
  const load = await read(other, `of=node&name=${dead.name}`);
  expect(load.lacks).toContainEqual({ node: dead.name, reason: "unreachable" });
  await expect.poll(() => memoryOf(other, dead)).toBeGreaterThan(0);
  const skipped = async (): Promise<unknown> =>
    (await read(other, `of=node&name=${dead.name}`)).series[0]?.figures.memoryMib?.slice(-7, -4);
  await expect.poll(skipped).toEqual([null, null, null]);
  await expect.poll(() => tasksAt(other, untilMs)).toBe(2);

  await dead.restart();
  await expect.poll(() => tasksAt(other, untilMs)).toBe(3);
});

test("one node answers without a manager", async () => {
  const rest = cluster.nodes.filter((node) => node !== other);
  for (const node of rest) await node.end("SIGKILL");
  const { lacks } = await read(other, "of=cluster");
  expect(lacks.map(({ node }) => node)).toEqual(rest.map(({ name }) => name));
  for (const node of rest) await expect.poll(() => memoryOf(other, node)).toBeGreaterThan(0);
});

test("a range beyond a day is refused", async () => {
  const { status, text } = await other.request("/v1/usage?minutes=1441");
  expect(status).toBe(400);
  expect(text).toContain("expected a number of minutes from 1 to 1440");
});
