import { expect, test } from "vitest";
import { BUSY_PHASES } from "../../../contract/upgrade.ts";
import { type Abilities, ailment, kindOf, type Site, unfitBuild, unsafeMoment } from "./rules.ts";

const DEB: Site = {
  root: "/usr/lib/orch",
  form: "package",
  launcher: "/usr/bin/orch",
};
const VERSION = "/opt/orch/versions/0.2.0-abc";

test.each<[Partial<Site>, RegExp]>([
  [{}, /^deb$/],
  [{ root: "/opt/orch", launcher: "/opt/orch/bin/orch" }, /^archive$/],
  [{ root: VERSION, launcher: "/opt/orch/current/bin/orch" }, /^archive$/],
  // A switch of the link would not change what this unit runs.
  [{ root: VERSION, launcher: `${VERSION}/bin/orch` }, /its unit runs/],
  [{ root: "/srv/orch", launcher: "/usr/local/bin/orch" }, /its unit runs/],
  [{ form: "checkout" }, /checkout/],
  [{ form: "npm" }, /npm/],
  [{ launcher: null }, /systemd/],
])("the installation %j is judged as %s", (change, expected) => {
  const found = kindOf({ ...DEB, ...change });
  expect("kind" in found ? found.kind : found.reason).toMatch(expected);
});

test("a build must be the named one, and read what the node has", () => {
  const needed = { version: "0.2.0+a", featureLevel: 2, dataFormat: 3 };
  expect(unfitBuild(needed, needed)).toBeNull();
  expect(unfitBuild({ ...needed, featureLevel: 3, dataFormat: 4 }, needed)).toBeNull();
  expect(unfitBuild({ ...needed, version: "0.2.0+b" }, needed)?.code).toBe("conflict");
  expect(unfitBuild({ ...needed, dataFormat: 2 }, needed)?.code).toBe("data-newer");
  expect(unfitBuild({ ...needed, featureLevel: 1 }, needed)?.code).toBe("too-old");
});

test("a node restarts only while every other log holder is up and not being upgraded", () => {
  const node = { name: "two", status: "ready" } as const;
  const calm = { node, answer: { phase: "prepared" } } as const;
  expect(unsafeMoment([calm])).toBeNull();
  for (const phase of BUSY_PHASES)
    expect(unsafeMoment([calm, { node, answer: { phase } }])?.code).toBe("conflict");
  expect(unsafeMoment([calm, { node, answer: "silent" }])?.code).toBe("unreachable");
  expect(unsafeMoment([{ ...calm, node: { ...node, status: "down" } }])?.code).toBe("unreachable");
});

const WELL: Abilities = {
  status: "cordoned",
  version: "new",
  driver: "docker,process",
  engineLostAt: null,
  overlay: { status: "on", subnet: "10.0.0.0/24", port: 7400, unreachable: [] },
};
const LOCAL = { version: "new", ready: true };

test.each<[Partial<Abilities>, RegExp]>([
  [{ driver: "process" }, /driver docker/],
  [{ engineLostAt: "2026-01-01T00:00:00Z" }, /engine/],
  [{ overlay: { status: "off", reason: "no nft", hint: "" } }, /no nft/],
])("a node that has lost an ability is not healthy: %j", (change, expected) => {
  const record = { ...WELL, ...change };
  expect(ailment({ local: LOCAL, record }, "new", WELL)).toMatch(expected);
  expect(ailment({ local: LOCAL, record }, "new", record)).toBeNull();
});

test("a healthy node runs the version, and the manager knows that", () => {
  const looks = [
    { local: null, record: null },
    { local: { ...LOCAL, version: "old" }, record: WELL },
    { local: { ...LOCAL, ready: false }, record: WELL },
    { local: LOCAL, record: null },
    { local: LOCAL, record: { ...WELL, version: "old" } },
    { local: LOCAL, record: { ...WELL, status: "suspect" } },
  ] as const;
  expect(looks.filter((look) => ailment(look, "new", WELL) === null)).toEqual([]);
});
