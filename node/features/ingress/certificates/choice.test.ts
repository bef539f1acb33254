import { expect, test } from "vitest";
import type { RecordKind, Stored } from "../records.ts";
import { certificateChooser } from "./choice.ts";
import { EMPTY_RECORD, type KeyPair } from "./kinds.ts";
import { newLeaf, newRoot } from "./signing.ts";

const NOW = Date.UTC(2030, 0, 10);
const DAY = 86_400_000;
const root = await newRoot(NOW);

function chooser(
  rows: Record<string, unknown>,
  day: number,
): (domain: string) => string | undefined {
  const all = <Value>(kind: RecordKind<Value>): Map<string, Stored<Value>> =>
    new Map(
      Object.entries(rows).flatMap(([name, row]) => {
        const [kindName, id = ""] = name.split(":");
        const value = kindName === kind.name ? kind.schema.safeParse(row).data : undefined;
        return value === undefined ? [] : [[id, { value, version: 1 }] as const];
      }),
    );
  const choose = certificateChooser(
    { all, get: (kind, id) => all(kind).get(id) ?? null, settings: () => null },
    NOW + day * DAY,
  );
  return (domain) => choose(domain)?.id;
}

const leaf = (name: string, day: number): Promise<KeyPair> => newLeaf(root, name, NOW + day * DAY);

test("a wildcard covers exactly one label, and a damaged record harms no other", async () => {
  const damaged = { key: "", chain: "nonsense" };
  const choose = chooser({ "own:x": damaged, "own:*.a.test": await leaf("*.a.test", 0) }, 0);
  expect(["www.a.test", "a.test", "x.www.a.test", "test"].map(choose)).toEqual([
    "ingress:own:*.a.test",
    undefined,
    undefined,
    undefined,
  ]);
});

test("valid ones win: the user's exact name, the user's wildcard, and then orch's", async () => {
  const pair = await leaf("www.a.test", 20);
  const issued = { pair, source: "acme", authority: "", obtainedAtMs: 0, renewAtMs: 0 };
  const rows = {
    "own:*.a.test": await leaf("*.a.test", 10),
    "own:www.a.test": await leaf("www.a.test", 0),
    "domain:www.a.test": { ...EMPTY_RECORD, issued },
  };
  expect([30, 80, 90, 200].map((day) => chooser(rows, day)("www.a.test"))).toEqual([
    "ingress:own:www.a.test",
    "ingress:own:*.a.test",
    "ingress:domain:www.a.test",
    "ingress:domain:www.a.test",
  ]);
});

const got = async (name: string, day: number): Promise<object> => {
  const pair = await leaf(name, day);
  const issued = { pair, source: "acme", authority: "", obtainedAtMs: day, renewAtMs: 0 };
  return { [`domain:${name}`]: { ...EMPTY_RECORD, issued } };
};

test("of orch's certificates for a domain and for its wildcard, the newer one serves", async () => {
  const all = [got("*.a.test", 10), got("old.a.test", 0), got("new.a.test", 20)];
  const choose = chooser(Object.assign({}, ...(await Promise.all(all))), 30);
  expect(["old", "new", "other", "*", "x.y"].map((label) => choose(`${label}.a.test`))).toEqual([
    "ingress:domain:*.a.test",
    "ingress:domain:new.a.test",
    "ingress:domain:*.a.test",
    "ingress:domain:*.a.test",
    undefined,
  ]);
});
