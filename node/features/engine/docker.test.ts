import { expect, test } from "vitest";
import { ownerOf } from "../../../test/fixtures/owner.ts";
import type { NodeInput } from "../../core/effect.ts";
import { updateEngine } from "./docker.ts";

/** A list of containers that ends when the test says so. */
class SlowList {
  end: () => void = () => undefined;
  readonly listed = new Promise<void>((resolve) => (this.end = resolve));
}

test("an engine that hangs while it lists the containers does not count as back", async () => {
  const inputs: NodeInput[] = [];
  const list = new SlowList();
  const parts = {
    engines: { has: () => true, add: () => undefined, problemOf: () => null },
    watchdog: { useDocker: () => undefined },
    loop: {
      deliver: (input: NodeInput) => void inputs.push(input),
      untilListed: () => list.listed,
    },
    owner: ownerOf("a"),
  };
  const address = { kind: "socket", path: "/run/docker.sock" } as const;
  let latest = "there";
  const back = updateEngine(parts, { kind: "there", address, id: "e" }, () => latest === "there");
  latest = "away";
  await updateEngine(parts, { kind: "away", reason: "no answer" }, () => latest === "away");
  list.end();
  await back;
  expect(inputs).toEqual([{ kind: "new-facts", facts: { drivers: ["process"] } }]);
});
