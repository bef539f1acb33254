import { expect, onTestFinished, test, vi } from "vitest";
import { readFileText } from "../../../../io/files.ts";
import { ownHost } from "../../../../test/fixtures/loopback.ts";
import { isConntrackCrowded } from "./conntrack.ts";
import { MtuGauge } from "./probes.ts";

vi.mock("../../../../io/files.ts", { spy: true });

test("a node whose connection table fills up takes no part in beats, so probes decide", async () => {
  const heard: string[] = [];
  const [from, to] = [ownHost(), ownHost()];
  const [sender, receiver] = [new MtuGauge(() => {}), new MtuGauge((_, beat) => heard.push(beat))];
  onTestFinished(() => [sender, receiver].forEach((gauge) => gauge.close()));
  sender.listen(from);
  receiver.listen(to);
  let count = 900;
  vi.mocked(readFileText).mockImplementation((path) => `${path.endsWith("max") ? 1_000 : count}\n`);
  sender.beat(to, "doubt");
  // Packets on loopback keep their order, so the beat would have arrived before these.
  expect(await sender.measure(to)).not.toBeNull();
  count = 100;
  await expect.poll(isConntrackCrowded).toBe(false);
  sender.beat(to, "fine");
  await expect.poll(() => heard).toEqual(["fine"]);
});
