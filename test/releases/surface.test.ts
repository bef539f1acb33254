import { beforeAll, describe, expect, test } from "vitest";
import { declaredSurface } from "./surface.ts";
import { lastRelease } from "./recorded.ts";
import { CHECKOUT } from "../needs/checkout.ts";
import { recordedSurface, Surface } from "./surface-list.ts";
import { isToured } from "./surface-tour.ts";

/** What only a running node shows is in surface.system.test.ts and in drill-clients.ts. */

const DECLARED = ["command", "variable", "error", "route", "request", "answer"];

let today: Surface;
beforeAll(async () => {
  today = await declaredSurface(CHECKOUT);
}, 120_000);

describe("the last release", () => {
  test("has no command, flag, variable, error, route or field that this build lacks", () => {
    const released = recordedSurface(lastRelease());
    expect(DECLARED.filter((kind) => released.subjects(kind).length === 0)).toEqual([]);
    expect(released.lostIn(today, DECLARED)).toEqual([]);
  });

  test("has no command that the tour forgets", () => {
    const commands = recordedSurface(lastRelease()).subjects("command");
    const leaves = commands.filter((each) => !commands.some((any) => any.startsWith(`${each} `)));
    expect(leaves.filter((each) => !isToured(each))).toEqual([]);
  });
});

test.each([
  ["command orch ps", "command orch ls", ["command orch ps is gone"]],
  ["command orch ps: --all, -a", "command orch ps: --all", ['command orch ps has lost "-a"']],
  ["command orch ps", "command orch ps: needs --job", ["command orch ps now needs --job"]],
  ["command orch ps: needs --job", "command orch ps: --all\ncommand orch ls", []],
])("from `%s` to `%s` the losses are %j", (before, after, losses) => {
  expect(Surface.parse(before).lostIn(Surface.parse(after), DECLARED)).toEqual(losses);
});
