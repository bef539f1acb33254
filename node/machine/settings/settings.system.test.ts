import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { faultOf } from "../../../lib/errors.ts";
import { type NodeSettings, readSettings, SETTINGS_FILE } from "./settings.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-config-"));
const file = join(folder, "orch.yaml");
afterAll(() => rmSync(folder, { recursive: true, force: true }));

function read(
  content: string,
  flags: Readonly<Record<string, readonly string[]>> = {},
  env: Readonly<Record<string, string>> = {},
): NodeSettings {
  writeFileSync(file, content);
  return readSettings({ name: ["n1"], ...flags }, env, file, false);
}

function refusal(act: () => unknown): string {
  try {
    act();
  } catch (error) {
    const { code, message } = faultOf(error);
    return `${code} ${message}`;
  }
  return "no refusal";
}

describe("the settings file", () => {
  it("wins over the defaults, but not over flags and variables", () => {
    const content = "datacenter: file\npublish: 10.0.0.3\nport-range: 7-8\n";
    const flags = { datacenter: ["flag"] };
    expect(
      read(content, flags, { ORCH_PUBLISH: "10.0.0.2", ORCH_DATACENTER: "env" }),
    ).toMatchObject({
      datacenter: "flag",
      publish: "10.0.0.2",
      portRange: { first: 7, last: 8 },
      driver: null,
    });
  });

  it("can hold lists, single words, numbers and switches", () => {
    const content =
      "label: [zone=eu, disk=ssd]\nlisten: 127.0.0.1:1\nreserve-cpus: 0.5\nno-vote: true\n";
    expect(read(content)).toMatchObject({
      labels: { zone: "eu", disk: "ssd" },
      listen: ["/ip4/127.0.0.1/tcp/1"],
      reserveCpuMilli: 500,
      vote: false,
    });
  });

  it("may be empty", () => {
    expect(read("# nothing yet\n").datacenter).toBe("dc1");
  });

  it.each([
    ["of another shape", "- name", "is not a map of settings"],
    ["that is not YAML", "a: [", "cannot read"],
    ["with an unknown setting", "nmae: web-1", 'unknown setting "nmae"'],
    ["with a setting without a value", "datacenter:", '"datacenter" must be a text'],
    ["with a map for a value", "label:\n  zone: eu", '"label" must be a text'],
    ["with a bad value", "no-vote: maybe", "--no-vote"],
  ])("%s is refused", (_what, content, message) => {
    const said = refusal(() => read(content));
    expect(said).toMatch(/^usage /);
    expect(said).toContain(message);
  });

  it("that does not exist is refused, and the message names it", () => {
    const said = refusal(() => readSettings({}, {}, join(folder, "none.yaml"), false));
    expect(said).toMatch(/^usage --config: cannot read .*none\.yaml/);
  });
});

describe("a node that ran before", () => {
  const flags = { name: ["n1"], "data-dir": ["/nowhere", folder] };

  it("keeps its settings, except those that are given again", () => {
    const told = { datacenter: ["eu"], label: ["zone=a"], name: ["old"] };
    writeFileSync(join(folder, SETTINGS_FILE), JSON.stringify(told));
    const env = { ORCH_LABEL: "zone=b" };
    expect(readSettings(flags, env, null, true)).toMatchObject({
      name: "n1",
      datacenter: "eu",
      labels: { zone: "b" },
      dataDir: folder,
      explicit: { name: ["n1"], datacenter: ["eu"], label: ["zone=b"] },
    });
    expect(readSettings(flags, env, null, false).datacenter).toBe("dc1");
  });

  it("drops or changes stored values that are no longer allowed, and says so", () => {
    const told = {
      label: ["team:x=a", "zone=a", `long=${"x".repeat(1000)}`],
      datacenter: ["a\tb"],
    };
    writeFileSync(join(folder, SETTINGS_FILE), JSON.stringify(told));
    const { labels, datacenter, corrections } = readSettings(flags, {}, null, true);
    expect([labels, datacenter]).toEqual([{ zone: "a", long: "x".repeat(995) }, "a b"]);
    expect(corrections).toEqual([
      expect.stringMatching(/^Changed .* --datacenter/),
      expect.stringMatching(/^Dropped .* --label "team:x=a"/),
      expect.stringMatching(/^Changed .* --label "long=/),
    ]);
    const given = { ...flags, label: ["team:x=a"] };
    expect(refusal(() => readSettings(given, {}, null, true))).toContain("team:x");
  });

  it("drops a stored address that names no host", () => {
    const advertise = ["two words:7400", "192.0.2.1:7400"];
    writeFileSync(join(folder, SETTINGS_FILE), JSON.stringify({ name: ["n1"], advertise }));
    expect(readSettings(flags, {}, null, true)).toMatchObject({
      advertise: ["/ip4/192.0.2.1/tcp/7400"],
      corrections: [expect.stringMatching(/^Dropped .* --advertise: "two words"/)],
    });
  });

  it("has the defaults if no settings are stored, and refuses stored settings that cannot be read", () => {
    rmSync(join(folder, SETTINGS_FILE), { force: true });
    expect(readSettings(flags, {}, null, true).datacenter).toBe("dc1");
    writeFileSync(join(folder, SETTINGS_FILE), "{");
    expect(refusal(() => readSettings(flags, {}, null, true))).toContain(SETTINGS_FILE);
  });
});

describe("the setting `brake` of release 0.1.0", () => {
  it("is read from files, and stored under its new name", () => {
    writeFileSync(join(folder, SETTINGS_FILE), JSON.stringify({ name: ["n1"], brake: ["80"] }));
    const { massFailurePercent, explicit } = readSettings({ "data-dir": [folder] }, {}, null, true);
    expect([massFailurePercent, explicit]).toEqual([
      80,
      { name: ["n1"], "mass-failure-percent": ["80"] },
    ]);
    expect(read("brake: 60").massFailurePercent).toBe(60);
    expect(read("brake: 60\nmass-failure-percent: 65").massFailurePercent).toBe(65);
  });

  it("is refused as a variable, unless the node has that value anyway", () => {
    expect(() => read("", {}, { ORCH_BRAKE: "70" })).toThrow("ORCH_BRAKE is 70");
    expect(read("mass-failure-percent: 70", {}, { ORCH_BRAKE: "70" }).massFailurePercent).toBe(70);
  });
});
