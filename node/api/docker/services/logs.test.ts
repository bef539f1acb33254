import { expect, test } from "vitest";
import type { LogLine } from "../../../../runtime/engine.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { dockerRequest } from "../../../../test/fixtures/docker-api.ts";
import { LIMITS } from "../../../network/libp2p/network-limits.ts";
import type { TaskLogOptions } from "../../../features/output/task-logs.ts";
import { LogOutlet } from "./log-outlet.ts";
import { OutputReader } from "../../../../runtime/output/reader.ts";
import { StreamBudget } from "../../../../runtime/output/stream-budget.ts";
import { pause } from "../../../../io/waits.ts";

const PATIENT = { timeout: 20_000, interval: 5 };

/** Every task has the same output. */
class Output {
  readonly lines: LogLine[] = [];
  open = 0;
  most = 0;
  /** How many lines with each text were read. */
  readonly counts = new Map<string, number>();

  add(timeMs: number, ...texts: string[]): void {
    for (const text of texts) this.lines.push({ stream: "stdout", timeMs, text });
  }

  async *read(
    { follow, tail, since }: TaskLogOptions,
    signal: AbortSignal,
  ): AsyncGenerator<LogLine> {
    this.most = Math.max(this.most, ++this.open);
    try {
      for (let at = Math.max(0, this.lines.length - (tail ?? Infinity)); !signal.aborted;) {
        const line = this.lines[at];
        if (line === undefined && !follow) return;
        if (line === undefined) await pause(1_000, signal);
        else at += 1;
        if (line === undefined || line.timeMs < (since?.ms ?? 0)) continue;
        this.counts.set(line.text, (this.counts.get(line.text) ?? 0) + 1);
        yield line;
      }
    } finally {
      this.open -= 1;
    }
  }
}

function run(cluster: TestCluster, web: Partial<ServiceSpec>): TestCluster {
  if (cluster.state.nodes.size === 0) {
    cluster.admitWith("a", { mayWork: false });
    cluster.admit("b");
  }
  cluster.put("j", serviceSpec("web", web));
  cluster.settle();
  for (const task of cluster.live("j"))
    cluster.report(task, "running", { startedAtMs: cluster.now, healthy: true });
  return cluster;
}

async function logs(cluster: TestCluster, output: Output, query: string): Promise<string> {
  const { body } = await dockerRequest(cluster, `GET /services/j_web/logs?${query}`, null, {
    backend: { logs: (_, options, signal) => output.read(options, signal) },
  });
  return String(body);
}

test.each([
  ["stdout=1&tail=1", "\u0001\0\0\0\0\0\0\u0004two\n"],
  ["stderr=1", ""],
  ["stdout=1&since=1.5&timestamps=1", "\u0001\0\0\0\0\0\0#1970-01-01T00:00:02.000000000Z two\n"],
  [
    "stdout=1&details=1",
    expect.stringMatching(/node\.id=\w{25},\S+service\.id=\w{25},\S+task\.id=\w{25} one\n/),
  ],
])("the output for %s", async (query, expected) => {
  const output = new Output();
  output.add(1_000, "one");
  output.add(2_000, "two");
  expect(await logs(run(new TestCluster(), {}), output, query)).toEqual(expected);
});

test("the output ends with an error if a node is down", async () => {
  const cluster = run(new TestCluster(), {});
  cluster.liveness("b", "down");
  expect(await logs(cluster, new Output(), "stdout=1")).toMatch(
    /incomplete log stream.*is not available/,
  );
});

test("a follower gets each line of old and new tasks once, and leaves streams for others", async () => {
  const options = { tty: true } as const;
  const cluster = run(new TestCluster(), { options });
  for (const name of ["c", "d", "e"]) cluster.admit(name);
  run(cluster, { replicas: 135, options });
  const output = new Output();
  output.add(0, "oldest");
  output.add(1, "early", "same");
  const text = logs(cluster, output, "stdout=1&follow=1&tail=1");
  await expect.poll(() => output.counts.get("same") ?? 0, PATIENT).toBeGreaterThanOrEqual(135);
  await expect.poll(() => output.open, PATIENT).toBe(100);
  output.add(1, "same");
  run(cluster, { replicas: 136, options });
  await expect.poll(() => output.counts.has("oldest"), PATIENT).toBe(true);
  output.add(2, "last");
  await dockerRequest(cluster, "DELETE /services/j_web");
  const lines = (await text).split("\r\n");
  expect(
    ["early", "same", "last"].map((line) => lines.filter((each) => each === line).length),
  ).toEqual([1, 272, 136]);
  expect(output.most).toBeLessThanOrEqual(LIMITS.bulkStreamsPerPeer - 20);
  expect(output.open).toBe(0);
});

test("a client that does not read holds no stream and little memory, and misses nothing", async () => {
  const [output, outlet] = [new Output(), new LogOutlet()];
  for (let i = 0; i < 10; i++) output.add(i, `${i}a`, `${i}b`);
  const written: LogLine[] = [];
  const reader = new OutputReader({
    open: (options, signal) => Promise.resolve(output.read(options, signal)),
    options: { follow: true, tail: null, since: null },
    retryMs: 0,
    sharing: { budget: new StreamBudget(), patienceMs: 1, isLocal: false },
  });
  const pass = async (): Promise<null> => {
    for await (const line of reader.lines(new AbortController().signal)) {
      written.push(line);
      outlet.write(new Uint8Array(100_000));
      await outlet.room();
    }
    return null;
  };
  const done = pass().finally(() => outlet.close());
  await expect.poll(() => [output.open, written.length], PATIENT).toEqual([0, 3]);
  reader.finish();
  let bytes = 0;
  for await (const piece of outlet.read()) bytes += piece.length;
  expect([await done, bytes, written]).toEqual([null, 2_000_000, output.lines]);
});
