import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Admission, LIMITS, sourceOf } from "./admission.ts";

/** Whether a connection is admitted. It ends at once, with or without a valid token. */
function visit(
  admission: Admission<object>,
  source: string,
  atMs: number,
  isValid = false,
): boolean {
  const connection = {};
  const { kind } = admission.admit(connection, source, atMs);
  if (isValid) admission.prove(connection, atMs);
  admission.release(connection);
  return kind === "admitted";
}

function count(times: number, attempt: (n: number) => boolean): number {
  return Array.from({ length: times }, (_, n) => attempt(n)).filter(Boolean).length;
}

test("a source has 128 failed attempts and then one a second, and others are not affected", () => {
  const admission = new Admission<object>();
  expect(count(500, () => visit(admission, "a", 0))).toBe(128);
  expect(count(500, () => visit(admission, "a", 10_000))).toBe(10);
  expect(visit(admission, "b", 10_000)).toBe(true);
});

test("commands with a valid token have no rate, although each first fetches the CA", () => {
  const admission = new Admission<object>();
  const command = (): boolean => visit(admission, "a", 0) && visit(admission, "a", 0, true);
  expect(count(5_000, command)).toBe(5_000);
  // They have saved no attempts for later.
  expect(count(500, () => visit(admission, "a", 0))).toBe(128);
});

test("in a flood each source has only a few attempts, which is enough for a valid caller", () => {
  const admission = new Admission<object>();
  for (let n = 0; n < 8; n++) count(128, () => visit(admission, `early ${n}`, 0));
  expect(count(128, () => visit(admission, "late", 0))).toBe(LIMITS.attemptsInFlood);
  expect(count(100, () => visit(admission, "b", 0) && visit(admission, "b", 0, true))).toBe(100);
  expect(count(200, () => visit(admission, "later", 60_000))).toBe(128);
});

test("valid connections are limited for each source and in all, and are never evicted", () => {
  const admission = new Admission<string>();
  const open = (source: string, n: number): boolean => {
    const verdict = admission.admit(`${source} ${n}`, source, 0);
    admission.prove(`${source} ${n}`, 0);
    return verdict.kind === "admitted" && verdict.evicted === null;
  };
  const counts = "abcdefghi".split("").map((source) => count(200, (n) => open(source, n)));
  expect(counts).toEqual([128, 128, 128, 128, 128, 128, 128, 128, 0]);
  admission.release("a 0");
  expect(open("i", 0)).toBe(true);
});

test("when strangers hold all connections, the source with the most of them makes room", () => {
  const admission = new Admission<string>();
  admission.admit("slow caller", "caller", 0);
  for (let n = 1; n < LIMITS.connections; n++) admission.admit(`s${n}`, `s${n % 100}`, 0);
  expect(admission.admit("new", "other", 0)).toEqual({ kind: "admitted", evicted: "s1" });
  admission.prove("s1", 0);
  admission.prove("slow caller", 0);
  expect(["s1", "slow caller"].map((each) => admission.isProven(each))).toEqual([false, true]);
});

test("an IPv6 network is one source, however it is written, and each IPv4 address is one", async () => {
  const groups = fc.array(fc.constantFrom("0", "1", "ab0", "fe80"), { minLength: 8, maxLength: 8 });
  await fc.assert(
    fc.property(groups, (all) => {
      const short = new URL(`http://[${all.join(":")}]`).hostname.slice(1, -1);
      const expected = `${all.slice(0, 4).join(":")}::/64`;
      expect([all.join(":"), `${short}%eth0`].map(sourceOf)).toEqual([expected, expected]);
    }),
  );
  await fc.assert(
    fc.property(fc.ipV4(), (ip) => sourceOf(ip) === ip && sourceOf(`::ffff:${ip}`) === ip),
  );
});
