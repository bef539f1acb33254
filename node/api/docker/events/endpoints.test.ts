import { Readable } from "node:stream";
import { expect, it } from "vitest";
import type { StateEvent } from "../../../../state/outcome.ts";
import { serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { RecentEvents } from "../../../core/recent-events.ts";
import { EVENTS_KEPT } from "../../../core/timing.ts";
import { eventView } from "../../../core/views/cluster.ts";
import { eventFeed, type FedEvent } from "../../../features/streams/events.ts";
import { eventLines } from "./endpoints.ts";

/** A cluster in which something has happened in each of the seconds 1,000 to 1,003. */
class Source extends TestCluster {
  readonly #recent = new RecentEvents();
  readonly watchers = new Set<(events: readonly StateEvent[]) => void>();
  readonly node = { eventsSince: (index: number) => this.#recent.since(index) };

  constructor() {
    super();
    this.admit("n");
    this.now += 1000;
    this.put("shop", serviceSpec("web"));
    this.now += 1000;
    this.apply({ kind: "config-put", name: "c", data: "", ifVersion: null });
    this.now += 1000;
    this.apply({ kind: "job-remove", job: "shop", force: true });
    this.tell();
  }

  tell(events = this.events.splice(0)): void {
    this.#recent.add(events);
    for (const watcher of this.watchers) watcher(events);
  }

  watch(watcher: (events: readonly StateEvent[]) => void): () => void {
    this.watchers.add(watcher);
    return () => this.watchers.delete(watcher);
  }

  async *#feed(since: number, signal: AbortSignal, isPast = false): AsyncGenerator<FedEvent> {
    for await (const event of isPast
      ? this.node.eventsSince(since)
      : eventFeed(this, since, signal))
      yield { ...eventView(event, this.state), swarm: event.swarm };
  }

  lines(query: Record<string, string>, ofEngine: object[] = []): Promise<AsyncIterable<string>> {
    return eventLines({
      request: { minor: 41, id: "", query },
      signal: new AbortController().signal,
      backend: { events: (...all) => this.#feed(...all) },
      engineLines: () => Readable.from(ofEngine.splice(0)),
    });
  }
}

async function read(lines: AsyncIterable<string>, count = Infinity): Promise<string> {
  const words: unknown[] = [];
  for await (const line of lines) if (words.push(/"Type":"(\w+)"/.exec(line)?.[1]) === count) break;
  return words.join(" ");
}

const STARTED = { Type: "container", scope: "local", timeNano: 1001.5e9 };

it("past events come by time, also those of removed jobs, but not those of an old Swarm", async () => {
  const ofEngine = [STARTED, { ...STARTED, Type: "secret", scope: "swarm" }];
  const lines = await new Source().lines({ since: "1000.5", until: "1002" }, ofEngine);
  expect(await read(lines)).toBe("service container config");
});

it.each([
  [{ type: ["node", "config"] }, "node config"],
  [{ service: ["shop_"], event: { remove: true } }, "service"],
  [{ label: ["name=c"], unknown: ["x"] }, "config"],
  [{ scope: ["local"] }, ""],
  [{ image: ["nginx"] }, ""],
])("the filters %j", async (filters, expected) => {
  const lines = await new Source().lines({ until: "2000", filters: JSON.stringify(filters) });
  expect(await read(lines)).toBe(expected);
});

it("new events come from both sides until the client leaves", async () => {
  const source = new Source();
  const lines = await source.lines({}, [STARTED]);
  source.apply({ kind: "config-remove", name: "c", ifVersion: null });
  source.tell();
  expect((await read(lines, 2)).split(" ").toSorted()).toEqual(["config", "container"]);
  await expect.poll(() => source.watchers.size).toBe(0);
});

it("the stream ends at `until`, and wrong times are refused", async () => {
  const source = new Source();
  const until = String((Date.now() + 20) / 1000);
  expect(await read(await source.lines({ since: "1003", until }))).toBe("service");
  await expect(source.lines({ since: "soon" })).rejects.toThrow("invalid syntax");
  await expect(source.lines({ since: "2", until: "1" })).rejects.toThrow("cannot be after");
});

it("events do not pile up for a client that does not read", async () => {
  const source = new Source();
  const last = 7;
  let count = 0;
  for await (const event of eventFeed(source, 0, new AbortController().signal)) {
    count += 1;
    if (count === 1)
      for (let index = 5; index <= last; index++)
        source.tell(Array.from({ length: EVENTS_KEPT }, () => ({ ...event, index })));
    if (event.index === last) break;
  }
  expect(count).toBeLessThan(1.2 * EVENTS_KEPT);
});
