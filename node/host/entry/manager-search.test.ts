import { expect, test } from "vitest";
import { nodeId } from "../../../state/ids.ts";
import { describeSearch, type Finding } from "./manager-search.ts";
import type { Probed } from "../../network/address-probe.ts";

const REFUSED: Probed = { kind: "failed", why: "connection refused" };
const answerOf = (name: string): Probed => ({ kind: "node", id: nodeId(name) });

function found(name: string, ...results: readonly Probed[]): Finding {
  const tried = results.map((probed, at) => ({ address: `/ip6/2001:db8::${at}/tcp/1`, probed }));
  return { member: { id: nodeId(name), name }, isConnected: results.length === 0, tried };
}

test("each address is listed with its result", () => {
  const findings = [found("a"), found("b", REFUSED, answerOf("a")), found("c", answerOf("c"))];
  expect(describeSearch(findings, { dataDir: "/d", isNew: false })).toMatchObject({
    lines: [
      "Members answer, but this node has found no manager:",
      "  a: connected",
      "  b at [2001:db8::0]:1: connection refused",
      "  b at [2001:db8::1]:1: another node answers",
      "  c at [2001:db8::0]:1: answers, but is not connected yet",
    ],
    hint: expect.stringContaining("`orch node join ADDRESS --data-dir /d`"),
  });
});

test.each<[string, boolean, Finding[], boolean]>([
  ["a new node reaches nobody", true, [found("a", REFUSED), found("b", answerOf("x"))], true],
  ["the others have not restarted yet", false, [found("a", REFUSED)], false],
  ["a member is too busy to greet", true, [found("a", { kind: "silent" })], false],
  ["one member answers", true, [found("a", REFUSED), found("b", answerOf("b"))], false],
])("whether waiting is hopeless if %s", (_, isNew, findings, isHopeless) => {
  expect(describeSearch(findings, { dataDir: "/d", isNew })).toMatchObject({ isHopeless });
});
