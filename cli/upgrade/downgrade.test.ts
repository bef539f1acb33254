import { expect, test } from "vitest";
import type { PackageFile } from "../packages/package-file.ts";
import { downgradeWarning, possibleDowngrade } from "./downgrade.ts";
import type { Surveyed } from "./plan.ts";

const [EARLIER, NOW, LATER] = ["2026-01-01", "2026-02-01", "2026-03-01"];
const OWN = {
  version: "0.10.0+head",
  history: ["head", "parent"],
  hasFullHistory: true,
  sourceTime: NOW,
};
const FILE: PackageFile = {
  path: "orch.deb",
  kind: "deb",
  architecture: "amd64",
  version: OWN.version,
  sourceTime: NOW,
  sha256: "",
  sizeBytes: 1,
};

function nodeWith(running: string, sourceTime?: string, name = "a"): Surveyed {
  const idle = { phase: "idle", target: null, doneBytes: 0, fault: null } as const;
  const machine = { architecture: "amd64", installation: { kind: "deb" } } as const;
  return {
    node: { id: name, name, status: "ready", version: running },
    view: { running, ...(sourceTime && { sourceTime }), ...machine, ...idle },
  };
}

test.each([
  ["0.9.0+unknown", LATER, false],
  ["0.10.0+parent", LATER, false],
  ["0.10.0+parent.changed", EARLIER, false],
  ["0.10.0+head", NOW, false],
  ["0.10.0+head.changed", NOW, true],
  ["0.10.0+unknown", EARLIER, true],
  ["0.10.0+src.hash", EARLIER, false],
  ["0.10.0+src.hash", LATER, true],
  ["0.11.0+parent", EARLIER, true],
])("whether a copy of this orch may be a downgrade from %s of %s: %s", (running, time, may) => {
  expect(possibleDowngrade([nodeWith(running, time)], OWN) !== null).toBe(may);
});

test.each([
  ["0.2.0+75d1a11", undefined, false],
  ["0.2.0+7ce84b8", undefined, false],
  ["0.10.0+unknown", EARLIER, false],
  ["0.10.0+unknown", NOW, true],
  ["0.10.0+unknown", LATER, true],
  ["0.10.0+unknown", undefined, true],
])("without the history, whether it may be one from %s of %s: %s", (running, time, may) => {
  for (const history of [["head"], []]) {
    const own = { ...OWN, history, hasFullHistory: false };
    expect(possibleDowngrade([nodeWith(running, time)], own) !== null).toBe(may);
  }
});

test.each([
  ["0.9.0+other", LATER, false],
  ["0.10.0+other", EARLIER, false],
  ["0.10.0+head", LATER, false],
  ["0.10.0+other", LATER, true],
  ["0.11.0+other", EARLIER, true],
])("whether a package is older than %s of %s: %s", (running, time, isOlder) => {
  const warning = downgradeWarning([nodeWith(running, time)], FILE);
  expect(warning !== null).toBe(isOlder);
});
