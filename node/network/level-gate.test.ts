import { expect, it } from "vitest";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { sendWithinLevel } from "./level-gate.ts";

/** Every request is too new for this level, so the tests need no part with a declared level. */
const TOO_LOW = 0;

async function transfer(knownLevel: number, featureLevel: number) {
  const sent: string[] = [];
  const upgrade = { level: FEATURE_LEVEL, outdated: ["a"], unheard: [] };
  const request = { kind: "transfer", node: null } as const;
  const response = await sendWithinLevel(request, knownLevel, async (each) => {
    sent.push(each.kind === "read" ? each.query.kind : each.kind);
    return { kind: "ok", index: 1, manager: "a", body: { log: { featureLevel }, upgrade } };
  });
  return { sent, response };
}

it("asks nothing before a request that the known level allows", async () => {
  expect((await transfer(FEATURE_LEVEL, FEATURE_LEVEL)).sent).toEqual(["transfer"]);
});

it("sends a request if the manager reports a higher level than the node knew", async () => {
  expect((await transfer(TOO_LOW, FEATURE_LEVEL)).sent).toEqual(["cluster", "transfer"]);
});

it("does not send the manager what it cannot read, and names the old nodes", async () => {
  expect(await transfer(TOO_LOW, TOO_LOW)).toMatchObject({
    sent: ["cluster"],
    response: { fault: { code: "too-old", details: { outdated: ["a"] } } },
  });
});
