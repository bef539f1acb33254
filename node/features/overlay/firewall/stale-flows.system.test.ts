import { expect, onTestFinished, test, vi } from "vitest";
import { type NodeId, nodeId } from "../../../../state/ids.ts";
import { subnetAt, USUAL_RANGE as range } from "../../../../state/overlay/addresses.ts";
import { Directory } from "../../../../state/overlay/directory.ts";
import { allRows, service, task } from "../../../../test/fixtures/named-rows.ts";
import { hasProgram, run } from "../command.ts";
import { Elements } from "./elements.ts";
import { StaleFlows } from "./stale-flows.ts";

// Unit tests share their modules, so only a system test can mock one.
vi.mock("../command.ts");

const [HERE, THERE] = [nodeId("here"), nodeId("there")];
const SITE = { node: HERE, tag: "", folder: "", range, subnet: subnetAt(range, 0), publish: null };
const OTHERS = [service("shop.web", "10.192.0.1"), task("shop.web", "10.193.0.3")];
const LEAVING = task("shop.web", "10.193.2.3", { node: THERE });

/** Returns a function that changes the row of LEAVING. Null removes it. */
function startFlows() {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  vi.mocked(hasProgram).mockReturnValue(true);
  vi.mocked(run).mockReset().mockResolvedValue("");
  const [directory, flows, heldPorts] = [new Directory(), new StaleFlows(), new Set<string>()];
  directory.apply(allRows([...OTHERS, LEAVING]), true);
  const elements = new Elements(SITE, directory, { silent: new Set(), heldPorts });
  return (change: Partial<typeof LEAVING> | null, silent: readonly NodeId[] = []) => {
    const rows = allRows(change === null ? OTHERS : [...OTHERS, { ...LEAVING, ...change }]);
    const local = { silent: new Set(silent), heldPorts };
    flows.forget(elements.update(directory.apply(rows, true), local), elements);
  };
}

async function isDeletedWithin(durationMs: number): Promise<boolean> {
  await vi.advanceTimersByTimeAsync(durationMs);
  return vi.mocked(run).mock.calls.some(([, args]) => args.includes("SYN_SENT"));
}

test.for([
  [{ state: "draining" }, [], "never"],
  [{ state: "unknown" }, [], "after a round trip"],
  [{ state: "unready" }, [], "after a round trip"],
  [{ role: "passive" }, [], "after a round trip"],
  [{ state: "waiting" }, [], "at once"],
  [null, [], "at once"],
  [{ state: "serving" }, [THERE], "at once"],
  [{ state: "unknown" }, [THERE], "at once"],
  [{ state: "draining" }, [THERE], "at once"],
] as const)(
  "a task becomes %j while %j is silent: its handshakes are deleted %s",
  async ([change, silent, when]) => {
    startFlows()(change, silent);
    expect(await isDeletedWithin(0)).toBe(when === "at once");
    expect(await isDeletedWithin(200)).toBe(when === "at once");
    // A client repeats its SYN after a second.
    expect(await isDeletedWithin(500)).toBe(when !== "never");
  },
);

test("a task that serves again at once keeps its handshakes", async () => {
  const change = startFlows();
  change({ state: "unknown" });
  change({ state: "serving" });
  expect(await isDeletedWithin(10_000)).toBe(false);
});
