import { expect, test } from "vitest";
import { chooseDoor, doorsOf } from "./join-address.ts";

const MEMBERS = [
  { id: "gone", status: "down", addresses: ["/ip4/10.0.0.9/tcp/7400"] },
  { id: "one", status: "ready", addresses: ["/ip4/10.0.0.1/tcp/7500", "/ip6/fd00::1/tcp/7500"] },
] as const;
const DOORS = doorsOf(MEMBERS, ["one.example", "10.0.0.1"]);

test("a member's own address comes before the name that ssh uses", () => {
  const heard = '2 {"node":"one"}\n1 {"node":"one"}\n0 {"node":"stranger"}';
  expect(chooseDoor("two", DOORS, MEMBERS, heard)).toBe("[fd00::1]:7500");
  expect(chooseDoor("two", DOORS, MEMBERS, '2 {"node":"one"}')).toBe("one.example:7500");
});

test("a worker is no way into the cluster", () => {
  const worker = { ...MEMBERS[0], id: "w", status: "ready", worker: "confined" } as const;
  expect(doorsOf([worker, ...MEMBERS], ["one.example", "10.0.0.1"])).toEqual(DOORS);
  const heard = '0 {"node":"w"}\n2 {"node":"one"}';
  expect(chooseDoor("two", DOORS, [worker, ...MEMBERS], heard)).toBe("one.example:7500");
});

test("the error says what each address did", () => {
  const heard = "0 SSH-2.0\n1 fd00::1: line 1: /dev/tcp/fd00::1/7500: Connection refused\n2 ";
  expect(chooseDoor("two", DOORS, MEMBERS, heard)).toMatchObject({
    message:
      "two reaches no node of the cluster: 10.0.0.1:7500 (something else answers), [fd00::1]:7500 (connection refused), one.example:7500 (no answer)",
    hint: expect.stringContaining("Open port 7500"),
  });
});
