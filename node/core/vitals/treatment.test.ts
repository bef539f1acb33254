import { expect, test } from "vitest";
import { idOf } from "../../../test/fixtures/cluster.ts";
import { type TreatmentFacts, treatments } from "./treatment.ts";

/** A capital is a worker. */
const finding = (name: string) => ({ evidence: [], isCredible: name >= "a" });

/** Applies the steps to nodes with the names of these letters. */
function ward(names: string) {
  const nodes = names.split("").map((name) => ({ id: idOf(name), liveness: "ready" as const }));
  let timeMs = 0;
  const step = (sick: string, afterMs = 0, more: Partial<TreatmentFacts> = {}): string[] => {
    timeMs += afterMs;
    const commands = treatments({
      nodes,
      sick: new Map(sick.split("").map((name) => [idOf(name), finding(name)])),
      isOverloaded: false,
      calmMs: () => afterMs,
      mayTreat: true,
      timeMs,
      ...more,
    });
    for (const { node, degradation } of commands)
      Object.assign(nodes.find(({ id }) => id === node) ?? {}, { degradation });
    return commands.map(
      ({ node, degradation: it }) => `${node.at(-1)} ${it.restraint ?? it.phase}`,
    );
  };
  return { nodes, step };
}

test("tasks move only from a node that is still sick after two minutes", () => {
  const { step } = ward("abc");
  expect(step("a")).toEqual(["a avoided"]);
  expect(step("a", 100_000)).toEqual([]);
  expect(step("", 30_000)).toEqual([]);
  expect(step("a")).toEqual(["a evacuated"]);
});

test("the calm time doubles with each relapse, up to an hour, until the node has long been well", () => {
  const { step } = ward("abc");
  for (const minutes of [1, 2, 4, 8, 16, 32, 60, 60]) {
    step("a");
    expect(step("", minutes * 60_000 - 1)).toEqual([]);
    expect(step("", minutes * 60_000)).toEqual(["a over"]);
  }
  step("a", 3 * 3_600_000);
  expect(step("", 60_000)).toEqual(["a over"]);
});

test("only a minority is treated, while a healthy node is left, and the first patient keeps its place", () => {
  const { nodes, step } = ward("abcd");
  expect(step("b")).toEqual(["b avoided"]);
  expect(step("ab")).toEqual(["a no-majority"]);
  Object.assign(nodes[2] ?? {}, { liveness: "down" });
  expect(step("ab")).toEqual([]);
  Object.assign(nodes[3] ?? {}, { liveness: "down" });
  expect(step("ab")).toEqual(["b no-majority"]);
});

test("a node that only waits out a long calm time yields to a sick one", () => {
  const { step } = ward("abc");
  for (const sick of ["a", "", "a"]) step(sick, 60_000);
  expect(step("b", 60_000)).toEqual(["b avoided", "a no-majority"]);
});

test("the setting and a worker's word lead only to a report", () => {
  const { step } = ward("abC");
  expect(step("C")).toEqual(["C worker"]);
  expect(step("aC")).toEqual(["a avoided"]);
  expect(step("aC", 0, { mayTreat: false })).toEqual(["a setting"]);
});

test("an overload of all ends the treatment at once", () => {
  const { step } = ward("abc");
  step("a");
  expect(step("", 0, { isOverloaded: true })).toEqual(["a over"]);
});
