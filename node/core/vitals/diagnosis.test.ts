import { expect, test } from "vitest";
import type { Symptom } from "../../../state/nodes/degradation.ts";
import { idOf } from "../../../test/fixtures/cluster.ts";
import { diagnose } from "./diagnosis.ts";

const LONG = { forMs: 20_000 };

/** Nodes are letters, and workers capitals. `bad` lists pairs, and all other links are fine. */
function nodesOf(
  names: string,
  bad: string,
  own: Partial<Record<string, readonly Symptom[]>> = {},
) {
  return names.split("").map((name) => ({
    id: idOf(name),
    isWorker: name < "a",
    isReady: true,
    observers: () => names.length - 1,
    symptoms: [
      ...(own[name] ?? []),
      ...names
        .replace(name, "")
        .split("")
        .map((other): Symptom => {
          const isBad = bad.split(" ").some((it) => it === name + other || it === other + name);
          const peer = idOf(other);
          return isBad ? { kind: "loss", value: 20, peer, ...LONG } : { kind: "fine", peer };
        }),
    ],
  }));
}

const letters = (found: ReadonlyMap<string, unknown>) =>
  [...found.keys()].map((id) => id.at(-1)).join("");

test.for([
  ["one node", "abc", "ab ac", "a", "", ""],
  ["two of five", "abcde", "ab ac ad ae bc bd be", "ab", "", ""],
  ["one link", "abc", "ab", "", "", "a"],
  ["the only link", "ab", "ab", "", "", "a"],
  ["the path between two sites", "abcde", "ac ad ae bc bd be", "", "", "ab"],
  ["all links", "abc", "ab ac bc", "", "abc", ""],
  ["a node that only workers accuse", "aBC", "aB aC", "", "", "BC"],
  ["a worker that a full member accuses too", "aBC", "aB BC", "B", "", ""],
])("loss at %s", ([, names = "", bad = "", sick, overloaded, links]) => {
  const found = diagnose(nodesOf(names, bad));
  expect([found.sick, found.overloaded, found.badLinks].map(letters)).toEqual([
    sick,
    overloaded,
    links,
  ]);
});

test("a node that repeats its complaint is one witness", () => {
  const complaint = { kind: "loss", value: 20, peer: idOf("a"), ...LONG } as const;
  const symptoms = [complaint, complaint, { kind: "fine", peer: idOf("c") }] as const;
  const nodes = nodesOf("abc", "").map((node) =>
    Object.assign(node, { symptoms: node.id === idOf("b") ? symptoms : [] }),
  );
  expect(diagnose(nodes).sick.size).toBe(0);
});

const steal = (value: number, forMs = 20_000): Symptom[] => [{ kind: "steal", value, forMs }];
const READ_ONLY: Symptom[] = [{ kind: "read-only", value: 1, forMs: 0 }];

test.for([
  ["much worse than its peers", { a: steal(60) }, "a", ""],
  ["only for a moment", { a: steal(60, 2_000) }, "", ""],
  ["below the limit", { a: steal(30) }, "", ""],
  ["hardly worse than its peers", { a: steal(45), b: steal(30), c: steal(30) }, "", ""],
  ["one of a slow majority", { a: steal(60), b: steal(60) }, "", "ab"],
  [
    "sick in another way than its peer",
    { a: steal(60), b: [{ kind: "stall", value: 90, forMs: 20_000 }] },
    "ab",
    "",
  ],
  ["read-only among slow peers", { a: READ_ONLY, b: steal(60), c: steal(60) }, "a", "bc"],
] as const)("a node that is %s", ([, own, sick, overloaded]) => {
  const found = diagnose(nodesOf("abc", "", own));
  expect([found.sick, found.overloaded].map(letters)).toEqual([sick, overloaded]);
});

test("workers alone do not make the cluster overloaded", () => {
  const own = { C: steal(60), D: steal(60), E: steal(60) };
  expect(diagnose(nodesOf("abCDE", "", own)).overloaded.size).toBe(0);
});

test("a worker is not believed about itself", () => {
  const { sick } = diagnose(nodesOf("abC", "", { C: steal(60) }));
  expect(sick.get(idOf("C"))).toMatchObject({ isCredible: false });
});

test("a link that one end calls fine, and the other lossy, makes no witness", () => {
  const [lucky, peer] = [idOf("b"), idOf("c")];
  const nodes = nodesOf("abc", "ab ac bc");
  for (const node of nodes.filter(({ id }) => id === lucky))
    node.symptoms[1] = { kind: "fine", peer };
  expect(diagnose(nodes).sick.size).toBe(0);
});

test.for([
  ["abc", "a", "a"],
  ["abc", "bc", "a"],
  ["Abc", "bc", "A"],
  ["Abc", "A", ""],
])("among %s, only %s count the loss of the first", ([names = "", senders = "", sick]) => {
  const nodes = nodesOf(names, `${names[0]}b ${names[0]}c`);
  for (const node of nodes.filter((_, at) => !senders.includes(names.charAt(at))))
    node.symptoms = node.symptoms.map((it) =>
      "peer" in it ? { kind: "fine", peer: it.peer } : it,
    );
  expect(letters(diagnose(nodes).sick)).toBe(sick);
});

const report = (peer: string, isBad: boolean): Symptom =>
  isBad
    ? { kind: "loss", value: 10, peer: idOf(peer), ...LONG }
    : { kind: "fine", peer: idOf(peer) };

test.for(["outward", "inward"])("loss %s is found if no two nodes observe each other", (lossy) => {
  // Each of nine nodes observes the next four.
  const names = "abcdefghi".split("");
  const isBad = (by: string, peer: string) => (lossy === "outward" ? by : peer) === "a";
  const nodes = names.map((name, at) => ({
    id: idOf(name),
    isWorker: false,
    isReady: true,
    observers: () => 4,
    symptoms: [...names, ...names].slice(at + 1, at + 5).map((it) => report(it, isBad(name, it))),
  }));
  expect(letters(diagnose(nodes).sick)).toBe("a");
});
