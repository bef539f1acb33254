import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { OrchError } from "../../lib/errors.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import { nodeFactsSchema } from "../../state/schemas/nodes/node.ts";
import { idOf, nodeFacts, USAGE } from "../../test/fixtures/cluster.ts";
import { anyText, hostileText } from "../../test/fixtures/messages.ts";
import type { NodeMessage } from "../core/message.ts";
import { figureOf } from "../machine/usage.ts";
import { readSettings } from "../machine/settings/settings.ts";
import { admit, encodeHello, type Joiner } from "./admission.ts";
import { usageSchema } from "../../state/schemas/message.ts";
import { decodeMessage, encodeMessage } from "./wire.ts";

function opening(facts: NodeFacts): NodeMessage {
  return { kind: "session-open", session: 1, raftId: 1, facts, reports: [], members: "" };
}

function nobody(): never {
  throw new Error("The manager was asked");
}

/** The facts that a node sends as free text. Each function returns the fact with the given text. */
const FIELDS: Readonly<Record<string, (text: string) => Partial<NodeFacts>>> = {
  name: (name) => ({ name }),
  address: (address) => ({ addresses: ["/ip4/10.0.0.1/tcp/1", address] }),
  datacenter: (datacenter) => ({ datacenter }),
  "label's name": (key) => ({ labels: { [key]: "a" } }),
  "label's value": (value) => ({ labels: { zone: "eu", disk: value } }),
  os: (os) => ({ os }),
  arch: (arch) => ({ arch }),
  "publish address": (publishAddress) => ({ publishAddress }),
  version: (orchVersion) => ({ orchVersion }),
};

function joiner(hello: Uint8Array): Joiner {
  return { joiner: idOf("a"), hello, joinSecret: new Uint8Array(32), role: "member" };
}

describe("a text with characters that control a terminal", () => {
  test.each(Object.entries(FIELDS))("is refused as a node's %s", async (_field, change) => {
    await fc.assert(
      fc.property(hostileText, async (text) => {
        const facts = nodeFacts("a", change(text));
        expect(decodeMessage(encodeMessage(opening(facts)))).toBeNull();
        const admission = admit(joiner(encodeHello(facts)), Object(null), nobody);
        await expect(admission).rejects.toThrow(/does not accept .* in facts/);
      }),
    );
  });

  test("is refused as the name and address of a member", async () => {
    const seat = { holdsLog: true, votes: true };
    const member = { id: idOf("a"), raftId: 1, name: "a-2", addresses: ["/a"], ...seat };
    const hint = (manager: typeof member): NodeMessage => ({
      kind: "session-refused",
      session: 1,
      manager,
    });
    expect(decodeMessage(encodeMessage(hint(member)))).toEqual(hint(member));
    await fc.assert(
      fc.property(hostileText, (text) => {
        for (const change of [{ name: text }, { addresses: [text] }])
          expect(decodeMessage(encodeMessage(hint({ ...member, ...change })))).toBeNull();
      }),
    );
  });
});

/**
 * The facts that a node with these settings sends about itself; null if the settings are refused.
 */
function factsBySettings(flags: Readonly<Record<string, readonly string[]>>): NodeFacts | null {
  try {
    const settings = readSettings({ name: ["a"], ...flags }, {}, null, false);
    const { name, datacenter, labels, publish, advertise: addresses } = settings;
    return nodeFacts(name, { datacenter, labels, publishAddress: publish, addresses });
  } catch (error) {
    if (error instanceof OrchError && error.fault.code === "usage") return null;
    throw error;
  }
}

test("other nodes accept all facts that a node's settings allow", async () => {
  const word = fc.oneof(anyText, fc.string(), fc.stringMatching(/^[\w./-]{0,70}(=[^]{0,9})?$/));
  const flag = fc.constantFrom("name", "datacenter", "label", "publish", "advertise");
  await fc.assert(
    fc.property(flag, word, (name, text) => {
      const facts = factsBySettings({ [name]: [text] });
      expect(facts === null || nodeFactsSchema.safeParse(facts).success).toBe(true);
    }),
    { numRuns: 2_000 },
  );
  expect(factsBySettings({ datacenter: ["größer 1"] })).not.toBeNull();
});

describe("a figure", () => {
  const figures = ["cpuMilli", "memoryMib", "diskMib"] as const;

  test("that is not a whole number within bounds is refused, both as capacity and as usage", async () => {
    const wrong = fc.oneof(
      fc.double().filter((value) => !Number.isInteger(value)),
      fc.double({ max: -1 }),
      fc.double({ min: 1e12 + 1 }),
    );
    await fc.assert(
      fc.property(fc.constantFrom(...figures), wrong, (figure, value) => {
        const resources = { ...nodeFacts("a").resources, [figure]: value };
        expect(nodeFactsSchema.safeParse(nodeFacts("a", { resources })).success).toBe(false);
        expect(usageSchema.safeParse({ ...USAGE, [figure]: value }).success).toBe(false);
      }),
    );
  });

  test("that a node has measured is accepted, whatever the kernel reports", async () => {
    await fc.assert(
      fc.property(fc.double(), (value) => {
        const usage = { ...USAGE, cpuMilli: figureOf(value) };
        expect(usageSchema.safeParse(usage).success).toBe(true);
      }),
    );
    expect([-0.4, 0.6, 7e13].map(figureOf)).toEqual([0, 1, 1e12]);
  });
});
