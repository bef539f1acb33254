import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { DataOrder, DataReport, DataResult, Part } from "../../../state/data/records.ts";
import { DoneOrders } from "./done-orders.ts";
import { OrderRunner } from "./runner.ts";

const DB: Part = { kind: "path", id: "db", path: "/db" };
const BASE = { operation: "op", parts: [DB] };
const STAGE: DataOrder = {
  ...BASE,
  id: "stage",
  kind: "stage",
  generation: null,
  cleared: [],
  stopping: [],
};
const INSTALL: DataOrder = { ...BASE, id: "install", kind: "install", cleared: [], aside: "a" };
const DROP: DataOrder = { ...BASE, id: "drop", kind: "drop", what: "generation", generation: "g" };
const REMOVE: DataOrder = { ...BASE, id: "remove", kind: "remove", name: "db" };

let folder: string;
let calls: (PromiseWithResolvers<DataResult> & { id: string; signal: AbortSignal })[];
let reports: DataReport[];

beforeEach(() => {
  [folder, calls, reports] = [mkdtempSync(join(tmpdir(), "orch-runner-")), [], []];
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

function start(...orders: readonly DataOrder[]): OrderRunner {
  const runner = new OrderRunner({
    perform: ({ id }, { signal }) => {
      const call = { ...Promise.withResolvers<DataResult>(), id, signal };
      calls.push(call);
      return call.promise;
    },
    done: new DoneOrders(join(folder, "done.json")),
    report: (report) => reports.push(report),
    nodeName: () => "one",
    log: () => undefined,
  });
  runner.update(orders);
  return runner;
}

async function expectCalls(...ids: readonly string[]): Promise<void> {
  await expect.poll(() => calls.map(({ id }) => id)).toEqual(ids);
}

test("an order waits until a withdrawn one with the same part has ended", async () => {
  const runner = start(STAGE);
  await expectCalls("stage");
  runner.update([
    { ...INSTALL, parts: [], cleared: [DB] },
    { ...REMOVE, parts: [] },
  ]);
  await expectCalls("stage", "remove");
  expect(calls.map(({ signal }) => signal.aborted)).toEqual([true, false]);
  calls[0]?.reject(new Error("aborted"));
  await expectCalls("stage", "remove", "install");
  expect(reports).toEqual([]);
});

test("a stopped service does not wait for the drop of a generation", async () => {
  const runner = start(DROP, INSTALL);
  runner.update([DROP, INSTALL, STAGE]);
  await expectCalls("drop", "install");
  expect(calls).toHaveLength(2);
});

test("a failure is short, and names the node", async () => {
  start(STAGE);
  await expectCalls("stage");
  const long = "x".repeat(100_000);
  calls[0]?.reject(new OrchError(fault("too-large", long, long, { long })));
  await expect.poll(() => reports[0]?.result?.failure?.message).toMatch(/^On node one: x/);
  expect(JSON.stringify(reports).length).toBeLessThan(2_000);
});

test.for([INSTALL, DROP])("$kind is tried until it succeeds", async (order) => {
  start(order);
  await expectCalls(order.id);
  calls[0]?.reject(Object.assign(new Error("broken"), { code: "EIO" }));
  await expectCalls(order.id, order.id);
  calls[1]?.resolve({});
  await expect
    .poll(() => reports)
    .toMatchObject([{ progress: { trouble: { code: "data-unwritable" } } }, { result: {} }]);
});

test.for([INSTALL, DROP, REMOVE])("$kind is not done again after a restart", async (order) => {
  const report = { order: order.id, result: { bytes: { db: 5 } } };
  start(order);
  await expectCalls(order.id);
  calls[0]?.resolve(report.result);
  await expect.poll(() => reports).toEqual([report]);
  start(order);
  await expect.poll(() => reports).toEqual([report, report]);
  await expectCalls(order.id);
});

test("a drop ends although its result cannot be stored", async () => {
  rmSync(folder, { recursive: true });
  start(DROP);
  await expectCalls("drop");
  calls[0]?.resolve({});
  await expect.poll(() => reports).toEqual([{ order: "drop", result: {} }]);
});

test("an edit of live data waits for a capture, and an install waits for the edit", async () => {
  const runner = start({ ...BASE, id: "capture", kind: "capture", maxPauseMs: 1 });
  await expectCalls("capture");
  const [edit, events] = [Promise.withResolvers<void>(), new Array<string>()];
  const edited = runner.between(["db"], () => (events.push("edit"), edit.promise));
  await runner.between(["other"], async () => void events.push("other"));
  expect(events).toEqual(["other"]);
  calls[0]?.resolve({});
  await expect.poll(() => events).toEqual(["other", "edit"]);
  runner.update([INSTALL, { ...REMOVE, parts: [] }]);
  await expectCalls("capture", "remove");
  await expect(runner.between(["db"], () => edit.promise)).rejects.toThrow("being moved");
  edit.reject(new Error("failed"));
  await expect(edited).rejects.toThrow("failed");
  await expectCalls("capture", "remove", "install");
});
