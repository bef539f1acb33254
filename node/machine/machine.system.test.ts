import { expect, test, vi } from "vitest";
import { followAddresses } from "./machine.ts";

const patient = { timeout: 10_000, interval: 1 };

test("a change of addresses is reported when two checks in a row find it, and a short change is not", async () => {
  let now = ["a"];
  let looks = 0;
  const told: (readonly string[])[] = [];
  const stop = followAddresses(
    () => {
      looks += 1;
      // During the first 20 checks, every second check finds an additional address, which is gone
      // in the next check.
      return looks < 20 && looks % 2 === 0 ? [...now, "passing"] : now;
    },
    (addresses) => told.push(addresses),
    5,
  );
  expect(told).toEqual([["a"]]);
  await vi.waitFor(() => expect(looks).toBeGreaterThan(25), patient);
  expect(told).toEqual([["a"]]);
  now = ["a", "b"];
  await vi.waitFor(() => expect(told).toEqual([["a"], ["a", "b"]]), patient);
  now = ["b"];
  await vi.waitFor(() => expect(told).toHaveLength(3), patient);
  stop();
  expect(told.at(-1)).toEqual(["b"]);
});

test("a machine keeps its addresses while its cable is out", async () => {
  const [old, next] = [["/ip4/10.0.0.5/tcp/1"], ["/ip4/10.0.0.6/tcp/1"]];
  const out = ["/ip4/127.0.0.1/tcp/1", "/ip6/::1/tcp/1"];
  const looks = [old, out, out, out, old, old, out, out];
  const told: (readonly string[])[] = [];
  const stop = followAddresses(
    () => looks.shift() ?? next,
    (addresses) => told.push(addresses),
    1,
  );
  await vi.waitFor(() => expect(told.at(-1)).toEqual(next), patient);
  stop();
  expect(told).toEqual([old, next]);
});
