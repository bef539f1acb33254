import { expect, onTestFinished, test, vi } from "vitest";
import { nodeId } from "../../../state/ids.ts";
import { allRows, task } from "../../../test/fixtures/named-rows.ts";
import { Overlay } from "./overlay.ts";
import { obstacle, programObstacle, settingsObstacle } from "./requirements.ts";
import { saveRows } from "./saved-rows.ts";

// Unit tests share their modules, so only a system test can mock one.
vi.mock("./requirements.ts", { spy: true });
vi.mock("./saved-rows.ts");

/** Returns a function that sends `count` rows, and lets 100 ms pass. The kernel is not touched. */
function startOverlay(count: number) {
  vi.useFakeTimers();
  vi.mocked(settingsObstacle).mockReturnValue(null);
  vi.mocked(programObstacle).mockReturnValue(obstacle("it lacks nft", ""));
  vi.mocked(saveRows).mockReset().mockResolvedValue();
  const settings = { overlay: true, listen: [], driver: "memory", publish: "" } as const;
  const overlay = new Overlay({ node: nodeId("here"), dataDir: "", settings, log: () => {} });
  onTestFinished(() => overlay.close().finally(() => vi.useRealTimers()));
  void overlay.start({ deliver: () => {}, containers: () => [] });
  return async (revision: number) => {
    const change = allRows(
      Array.from({ length: count }, (_, n) => task("shop.web", `${revision}-${n}`)),
    );
    overlay.update({ kind: "overlay", change, full: true, revision });
    await vi.advanceTimersByTimeAsync(100);
    return change;
  };
}

test("a node with few rows saves each change without waiting for its next check", async () => {
  const send = startOverlay(30);
  for (let revision = 1; revision <= 3; revision++) {
    const rows = await send(revision);
    expect(vi.mocked(saveRows).mock.lastCall?.[1]).toEqual(rows);
  }
});

test("a node with many rows saves a burst of changes together", async () => {
  const send = startOverlay(1_000);
  for (let revision = 1; revision <= 15; revision++) await send(revision);
  expect(saveRows).toHaveBeenCalledOnce();
});
