import { expect, test, vi } from "vitest";
import type { z } from "zod";
import { dockerSpecSchema } from "../../compose/swarm/shape.ts";
import { RollingHash } from "../../lib/bytes/rolling-hash.ts";
import { RecentEvents } from "../../node/core/recent-events.ts";
import { serviceSchema } from "../../state/schemas/services/service.ts";
import { STACK_LABEL } from "../../state/swarm/names.ts";
import { Bench, type Sample } from "./bench.ts";
import { countVisits } from "./visits.ts";

/* Like costs.system.test.ts, this is a system test only to get a process of its own. */

// The real `ss` lists the sockets of other tests too, and one of them may have a service's port.
vi.mock(import("../../node/features/overlay/command.ts"), async (original) => ({
  ...(await original()),
  run: () => Promise.resolve(""),
}));

const SMALL = 20;
const LARGE = 10 * SMALL;
/**
 * A job is one immutable record, so a request still runs through its lists a few times, and so do
 * the passes of each tick. To compare, check or show each service would take far more visits.
 */
const LIST_PASSES = 20;

const EVENTS = [RecentEvents.prototype, "add"] as const;

/** Sends what `docker stack deploy` and `docker stack rm` send, and counts the work of each. */
async function costsOf(size: number): Promise<ReadonlyMap<string, number>> {
  const bench = new Bench(1);
  await bench.send("POST /networks/create", { body: { Name: "large_default", Driver: "overlay" } });
  const costs = new Map<string, number>();
  const count = async (what: string, line: string, sample: (at: number) => Sample) => {
    const samples = Array.from({ length: size }, (_, at) => sample(at));
    const add = vi.spyOn(RollingHash.prototype, "add");
    const send = async (): Promise<void> => {
      costs.set(`${what}: bytes in the log`, await bench.sendSeries(line, samples));
    };
    costs.set(`${what}: visits`, await countVisits(send, EVENTS));
    costs.set(
      `${what}: hashed`,
      add.mock.calls.reduce((sum, [text]) => sum + text.length, 0),
    );
    add.mockRestore();
  };
  const update = (Image: string) => (at: number) => ({
    id: `large_s${at}`,
    query: { version: String(bench.state.serviceRecord("large", `s${at}`)?.modifiedIndex) },
    body: specOf(at, Image),
  });
  await count("deploy", "POST /services/create", (at) => ({ body: specOf(at, "app:1") }));
  expect(bench.state.jobs.get("large")?.spec.services).toHaveLength(size);
  await count("again", "POST /services/{id}/update", update("app:1"));
  await count("update", "POST /services/{id}/update", update("app:2"));
  await count("remove", "DELETE /services/{id}", (at) => ({ id: `large_s${at}` }));
  return costs;
}

function specOf(at: number, Image: string): object {
  return {
    Name: `large_s${at}`,
    Labels: { [STACK_LABEL]: "large" },
    TaskTemplate: { ContainerSpec: { Image }, Networks: [{ Target: "large_default" }] },
    Mode: { Replicated: { Replicas: 0 } },
    EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 20_000 + at }] },
  };
}

test("a request for one service of a stack does not cost more in a larger stack", async () => {
  // Work that a process does only once would hide growth if the small stack paid for it.
  const large = await costsOf(LARGE);
  const small = await costsOf(SMALL);
  const grown = [...small].flatMap(([what, few]) => {
    const many = large.get(what) ?? Infinity;
    const lists = LIST_PASSES * LARGE * (LARGE - SMALL);
    const limit = what.endsWith("visits") ? 10 * few + lists : 12 * few;
    return few > 0 && many <= limit ? [] : `${what}: ${few} and ${many}`;
  });
  expect(grown).toEqual([]);
});

/** Returns how often a request parses a whole spec: Docker's, and that of orch. */
async function parsesOf(send: () => Promise<void>): Promise<readonly number[]> {
  const spies = [dockerSpecSchema, serviceSchema].map((schema: z.ZodType) => [
    vi.spyOn(schema, "parse"),
    vi.spyOn(schema, "safeParse"),
  ]);
  await send();
  const counts = spies.map((pair) => pair.flatMap(({ mock }) => mock.calls).length);
  vi.restoreAllMocks();
  return counts;
}

test("a write parses few specs, and does not translate again what the client has read", async () => {
  const bench = new Bench(1);
  await bench.send("POST /networks/create", { body: { Name: "large_default", Driver: "overlay" } });
  const body = specOf(0, "app:1");
  expect(await parsesOf(() => bench.send("POST /services/create", { body }))).toEqual([3, 2]);
  await bench.send("GET /services", {});
  const query = { version: String(bench.state.serviceRecord("large", "s0")?.modifiedIndex) };
  const update = () => bench.send("POST /services/{id}/update", { id: "large_s0", query, body });
  expect(await parsesOf(update)).toEqual([4, 2]);
});
