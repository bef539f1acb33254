import { expect, onTestFinished, test, vi } from "vitest";
import { onPulse } from "../../../runtime/pulse.ts";
import { nodeId } from "../../../state/ids.ts";
import { allRows, task } from "../../../test/fixtures/named-rows.ts";
import { Overlay } from "./overlay.ts";
import { obstacle, programObstacle, settingsObstacle } from "./requirements.ts";
import { saveRows } from "./saved-rows.ts";

// Unit tests share their modules, so only a system test can mock one.
vi.mock("./requirements.ts", { spy: true });
vi.mock("./saved-rows.ts");
vi.mock("../../../runtime/pulse.ts");

/** Returns a function that sends `count` rows. Only short timers run, and the kernel is spared. */
function startOverlay(count: number) {
  vi.mocked(onPulse).mockImplementation((delayMs, work) => {
    const timer = delayMs <= 100 ? setImmediate(work) : undefined;
    return () => clearImmediate(timer);
  });
  vi.mocked(settingsObstacle).mockReturnValue(null);
  vi.mocked(programObstacle).mockReturnValue(obstacle("it lacks nft", ""));
  vi.mocked(saveRows).mockReset().mockResolvedValue();
  const settings = { overlay: true, listen: [], driver: "memory", publish: "" } as const;
  const overlay = new Overlay({ node: nodeId("here"), dataDir: "", settings, log: () => {} });
  onTestFinished(() => overlay.close());
  void overlay.start({ deliver: () => {}, containers: () => [] });
  return (revision: number) => {
    const change = allRows(
      Array.from({ length: count }, (_, n) => task("shop.web", `${revision}-${n}`)),
    );
    overlay.update({ kind: "overlay", change, full: true, revision });
    return change;
  };
}

test("a node with few rows saves each change without waiting for its next check", async () => {
  const send = startOverlay(30);
  for (let revision = 1; revision <= 3; revision++) {
    const rows = send(revision);
    await expect.poll(() => vi.mocked(saveRows).mock.lastCall?.[1]).toEqual(rows);
  }
});

test("a node with many rows collects changes before it saves them", async () => {
  startOverlay(1_000)(1);
  await expect.poll(() => vi.mocked(onPulse).mock.calls.map(([ms]) => ms)).toContain(1_000);
  expect(saveRows).not.toHaveBeenCalled();
});
