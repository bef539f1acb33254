import { expect, test } from "vitest";
import { tunnelLab } from "../../../test/fixtures/tunnel-lab.ts";

test("a tunnel outlives its node, but not its machine", async () => {
  const end = tunnelLab(1, 1);
  const [open, hidden] = [end(0), end(1)];
  await open.start();
  await expect.poll(() => open.sh("ip route")).toContain(hidden.row.subnet);
  await hidden.start();
  const learned = { endpoint: "10.214.0.101:7400" };
  await open.reaches(hidden, learned);
  await open.kill();
  await hidden.reaches(open);
  const look = `ip link show ${open.device}; wg show ${open.device} latest-handshakes`;
  const before = await open.sh(look);
  await open.start();
  await open.reaches(hidden, learned);
  expect(await open.sh(look)).toBe(before);
  await hidden.powerOff();
  await expect.poll(() => open.silent).toEqual(["n1"]);
});
