import { expect, test } from "vitest";
import { fault, OrchError } from "../../../../lib/errors.ts";
import { checkOthers } from "./dns-check.ts";

const trial = { dns: { provider: "a", secret: "dns", resolvers: [], zones: [] }, text: "A_KEY=1" };

/** Returns the nodes that got the secret. One without a version is silent, and "dev" refuses. */
async function check(versions: Readonly<Record<string, string | null>>): Promise<string[]> {
  const tried: string[] = [];
  const known = Object.entries(versions).flatMap(([id, version]) =>
    version === null ? [] : [[id, { version }] as const],
  );
  const legos: Parameters<typeof checkOthers>[0] = {
    all: async () => new Map(known),
    one: async ({ id }) => {
      const version = versions[id];
      tried.push(id);
      if (version && version !== "dev") return { version };
      throw new OrchError(fault("invalid", version ? "No provider" : "No answer", ""));
    },
  };
  const nodes = Object.keys(versions).map((id) => ({
    id,
    name: id,
    ...(id === "worker" && { role: "worker" as const }),
  }));
  await checkOthers(legos, nodes, { trial, version: "4" }, new AbortController().signal);
  return tried;
}

test("one node tries the settings for each version of lego that the manager does not have", async () => {
  expect(await check({ a: "4", b: "5", c: "5" })).toEqual(["b"]);
});

test("the settings are refused with the nodes that lack the provider, or do not answer", async () => {
  await expect(check({ a: "4", b: "dev", c: "dev" })).rejects.toThrow(/on b.* c\. No provider/);
  await expect(check({ a: null })).rejects.toThrow("on a. No answer");
});

test.each(["5", "dev", null])(
  "a worker with lego %s gets no secret, and has no say",
  async (worker) => {
    expect(await check({ worker, b: "5" })).toEqual(["b"]);
  },
);
