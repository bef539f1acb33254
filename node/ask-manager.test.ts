import { expect, test } from "vitest";
import { fault, OrchError } from "../lib/errors.ts";
import { nodeId } from "../state/ids.ts";
import { askManager, noManager } from "./ask-manager.ts";

const OPEN = { signal: new AbortController().signal };

/** Each look at the node finds the next manager, and then the last one. */
function nodeWith(...names: (string | null)[]) {
  const managers = names.map((name) => (name === null ? null : nodeId(name)));
  const memberList = { find: () => undefined };
  return {
    get node() {
      return {
        manager: (managers.length > 1 ? managers.shift() : managers[0]) ?? null,
        memberList,
      };
    },
  };
}

function unreachable(details: Record<string, string>) {
  return new OrchError(fault("unreachable", "No answer", "", details));
}

test.each([
  ["has lost its role", noManager()],
  ["has died", unreachable({ node: "old" })],
])("the next manager is asked if the first one %s", async (_, failure) => {
  const ask = async ({ id }: { id: string }) =>
    id === "old" ? Promise.reject(failure) : `from ${id}`;
  expect(await askManager(nodeWith("old", null, "new"), ask, OPEN)).toBe("from new");
});

test.each<Record<string, string>>([{}, { node: "other" }])(
  "what the manager cannot reach is final: %o",
  async (details) => {
    const ask = async ({ id }: { id: string }) =>
      id === "old" ? Promise.reject(unreachable(details)) : "repeated";
    await expect(askManager(nodeWith("old", "new"), ask, OPEN)).rejects.toThrow("No answer");
  },
);

test.each([{ ...OPEN, patienceMs: 0 }, { signal: AbortSignal.abort() }])(
  "without a manager, the wait ends at its limit",
  async (limit) => {
    await expect(askManager(nodeWith(null), async () => "", limit)).rejects.toThrow("No manager");
  },
);
