import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Histogram } from "../../../lib/histogram.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { metricsText, processSamples, snakeCase } from "./metrics.ts";

const NONE = { requests: 0, refused: 0, tooLarge: 0, unauthorized: 0 };
const LINE =
  /^(?:# (?:HELP [a-z_0-9]+ .+|TYPE [a-z_0-9]+ (?:counter|gauge|histogram))|[a-z_][a-z_0-9]*(?:\{[^\n]*\})? [0-9.e+-]+)$/;

test("names are converted to snake case", () => {
  expect(snakeCase("raft.messagesSent")).toBe("raft_messages_sent");
  expect(snakeCase("tooLarge")).toBe("too_large");
});

const local = NodeWorld.founded().a.node.local();

test("the text has the figures of the node, of the API and of the process", async () => {
  const diskWrite = new Histogram();
  for (const ms of [0.4, 3, 9_000]) diskWrite.add(ms);
  const api = { ...NONE, requests: 5, tooLarge: 1 };
  const counters = { "raft.messagesSent": 12, inputs: 7 };
  const histograms = { diskWrite: diskWrite.view() };
  const text = await metricsText(local, counters, api, histograms, processSamples());
  expect(text).toContain(`\norch_raft_term ${local.term}\n`);
  expect(text).toContain("\norch_raft_leader 1\n");
  expect(text).toContain("\norch_raft_messages_sent_total 12\n");
  expect(text).toContain("\norch_inputs_total 7\n");
  expect(text).toContain(`\norch_raft_log_entries ${local.log.entries}\n`);
  expect(text).toContain('\norch_disk_write_seconds_bucket{le="0.004"} 2\n');
  expect(text).toContain('\norch_disk_write_seconds_bucket{le="+Inf"} 3\n');
  expect(text).toContain("\norch_api_requests_total 5\n");
  expect(text).toContain("\norch_api_too_large_total 1\n");
  expect(text).toContain(`orch_build_info{version="0.1.0",node="${local.id}",node_name="a"} 1\n`);
  for (const line of text.trimEnd().split("\n")) expect(line).toMatch(LINE);
});

test("no name makes the text invalid or repeats a metric", async () => {
  await fc.assert(
    fc.property(
      fc.dictionary(fc.string({ minLength: 1 }), fc.double()),
      fc.string(),
      async (counters, name) => {
        const text = await metricsText({ ...local, name }, counters, NONE, {}, []);
        const lines = text.trimEnd().split("\n");
        for (const line of lines) expect(line).toMatch(LINE);
        const names = lines.filter((line) => line.startsWith("# TYPE"));
        expect(new Set(names).size).toBe(names.length);
      },
    ),
  );
});
