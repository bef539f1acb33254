import { expect, test } from "vitest";
import type { UsageHistoryView, UsageQuery } from "../../../contract/usage.ts";
import { present } from "../../../lib/assert.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { nodeId } from "../../../state/ids.ts";
import type { Asker, Call, Question } from "../../network/peers/request.ts";
import { type UsageHistory, usageHistory } from "./history.ts";
import { MINUTE_MS, UsageTable } from "./table.ts";

/** The present minute, in which the cluster is half way. */
const NOW = 30_000_009;

/** Nodes n1, n2 and so on. The first three hold the log, and n1 is asked. */
class Nodes {
  readonly faults = new Map<string, "unreachable" | "invalid">();
  readonly asked: string[] = [];
  lacksMembers = false;
  readonly #tables: readonly UsageTable[];
  readonly #histories: readonly UsageHistory[];

  constructor(count: number) {
    this.#tables = Array.from({ length: count }, () => new UsageTable());
    const members = this.#tables.map((_, at) => ({
      id: nodeId(`id-n${at + 1}`),
      name: `n${at + 1}`,
      holdsLog: at < 3,
    }));
    const handlers: ((asked: unknown) => Promise<unknown>)[] = [];
    const question = <Asked, Answer>(
      { schema, answer }: Question<Asked, Answer>,
      handle: (asked: Asked, call: Call) => Promise<Answer>,
    ): Asker<Asked, Answer> => {
      const call = { from: nodeId("n1"), signal: new AbortController().signal };
      handlers.push((asked) => handle(schema.parse(asked), call));
      return {
        all: async () => new Map(),
        one: async ({ name }, asked) => {
          this.asked.push(name);
          const code = this.faults.get(name);
          if (code !== undefined) throw new OrchError(fault(code, "As the test wants it", ""));
          return answer.parse(await handlers[Number(name.slice(1)) - 1]?.(asked));
        },
      };
    };
    const around = {
      dateMs: () => (NOW + 0.5) * MINUTE_MS,
      members: () => members,
      lacksMembers: () => this.lacksMembers,
      isConnected: () => true,
    };
    this.#histories = this.#tables.map((table) =>
      usageHistory({ question }, { table, prepare: async () => undefined }, around),
    );
  }

  at(n: number): UsageTable {
    return present(this.#tables[n - 1], "the node exists");
  }

  read(query: UsageQuery): Promise<UsageHistoryView> {
    return present(this.#histories[0], "there is a node")(query, 15_000);
  }
}

test("a service that moves within a step counts once, and a time without it is a gap", async () => {
  const nodes = new Nodes(4);
  for (let ago = 0; ago < 10; ago++)
    nodes.at(ago < 7 ? 4 : 1).put("service", "shop.web", NOW - ago, [100, 50, 1]);
  nodes.at(2).put("service", "shop2.web", NOW, [1, 1, 1]);
  const { series, from } = await nodes.read({ of: "job", name: "shop", minutes: 15, step: 5 });
  expect(Date.parse(from)).toBe((NOW - 14) * MINUTE_MS);
  expect(series).toEqual([
    {
      name: "shop.web",
      figures: { cpuMilli: [null, 100, 100], memoryMib: [null, 50, 50], tasks: [null, 1, 1] },
    },
  ]);
});

test("a node with an excerpt of the member list gives no part as if it were the whole", async () => {
  const nodes = new Nodes(4);
  nodes.lacksMembers = true;
  for (const query of [
    { of: "job", name: "shop" },
    { of: "node", name: "n9" },
  ] as const)
    await expect(nodes.read(query)).rejects.toMatchObject({ fault: { code: "overloaded" } });
});

test("the load of a dead node comes from the log holder that has heard it best", async () => {
  const nodes = new Nodes(5);
  nodes.at(1).put("node", "id-n5", NOW - 2, [100, 1, 1, 20]);
  nodes.at(1).put("node", "id-n5", NOW - 1, [100, 1, 1, 20]);
  nodes.at(2).put("node", "id-n5", NOW - 1, [1_900, 1, 1, 1]);
  nodes.faults.set("n5", "unreachable");
  const { series, lacks } = await nodes.read({ of: "node", name: "n5", minutes: 3 });
  expect(series).toMatchObject([{ name: "n5", figures: { cpuMilli: [100, 1_900, null] } }]);
  expect(lacks).toEqual([{ node: "n5", reason: "unreachable" }]);
  expect(nodes.asked).not.toContain("n4");
});

test("a log holder that was cut off does not lower the sum of the cluster", async () => {
  const nodes = new Nodes(3);
  nodes.at(1).put("cluster", "", NOW, [100, 1, 1, 1]);
  nodes.at(2).put("cluster", "", NOW, [200, 2, 2, 2]);
  nodes.at(3).put("cluster", "", NOW, [100, 1, 1, 1]);
  const { series } = await nodes.read({ minutes: 1 });
  expect(series[0]?.figures).toMatchObject({ cpuMilli: [200], nodes: [2] });
});

function row(bucket: number, perS: number, errors: number): readonly number[] {
  return [perS, errors, ...Array.from({ length: 12 }, (_, at) => (at === bucket ? perS : 0))];
}

test("a route has the latency of all proxies, and zeros only while one has counted", async () => {
  const nodes = new Nodes(3);
  nodes.at(1).put("proxy", "", NOW - 1, row(0, 0, 0));
  nodes.at(1).put("route", "shop.test", NOW, row(1, 9, 0));
  nodes.at(2).put("route", "shop.test", NOW, row(7, 1, 1));
  const { series } = await nodes.read({ of: "route", name: "shop.test", minutes: 3 });
  expect(series[0]?.figures).toEqual({
    requestsPerS: [null, 0, 10],
    errorsPerS: [null, 0, 1],
    p50Ms: [null, null, 7.778],
    p95Ms: [null, null, 750],
  });
});

test("300 nodes add up to a day, and those that fail are named", async () => {
  const nodes = new Nodes(300);
  for (let n = 1; n <= 300; n++)
    for (let ago = 0; ago < 1_440; ago += 4)
      nodes.at(n).put("service", "shop.web", NOW - 1 - ago, [10, 1, 1]);
  nodes.faults.set("n7", "invalid").set("n9", "unreachable");
  const { series, lacks } = await nodes.read({ of: "job", name: "shop", minutes: 1_440, step: 4 });
  expect(series[0]?.figures.tasks).toEqual(Array.from({ length: 360 }, () => 298));
  expect(lacks).toEqual([
    { node: "n7", reason: "unreachable" },
    { node: "n9", reason: "unreachable" },
  ]);
});

test("an answer is bounded, and says so", async () => {
  const nodes = new Nodes(1);
  for (let n = 0; n < 100; n++) nodes.at(1).put("service", `shop.s${n}`, NOW, [1, 1, 1]);
  const { series, lacks } = await nodes.read({ of: "job", name: "shop", minutes: 1_440 });
  expect(series).toHaveLength(20);
  expect(lacks).toEqual([{ node: "n1", reason: "limit" }]);
});

test.each([
  [{ of: "job" }, "Query: of=job needs a name"],
  [{ name: "n1" }, "Query: of=cluster takes no name"],
  [{ of: "node", name: "n9" }, 'There is no node "n9"'],
] as const)("%o is refused", async (query, message) => {
  await expect(new Nodes(1).read(query)).rejects.toMatchObject({ fault: { message } });
});
