import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Directory } from "../../../state/overlay/directory.ts";
import type { OverlayChange } from "../../../state/overlay/rows.ts";
import { PendingRows } from "./pending-rows.ts";

const key = fc.constantFrom("a", "b", "c", "d");
// An update that names most keys would hide what the updates before it have left behind.
const update = fc.record({
  upsert: fc.uniqueArray(key, { maxLength: 2 }),
  remove: fc.uniqueArray(key, { maxLength: 2 }),
  address: fc.constantFrom("10.192.0.1", "10.192.0.2"),
  full: fc.boolean(),
  isMoved: fc.boolean(),
});

test("merged updates have the same result as one after the other, and report every change", async () => {
  const property = fc.property(fc.array(update, { minLength: 20 }), (updates) => {
    const [direct, merged, pending] = [new Directory(), new Directory(), new PendingRows()];
    const reported = new Map<string, unknown>();
    for (const { upsert, remove, address, full, isMoved } of updates) {
      const row = { job: "shop", address, isDnsrr: false, networks: [], ports: [] };
      const change: OverlayChange = {
        range: "10.192.0.0/11",
        peers: { upsert: [], remove: [] },
        services: { upsert: upsert.map((name) => ({ ...row, key: name, name })), remove },
        endpoints: { upsert: [], remove: [] },
      };
      direct.apply(change, full);
      pending.add(change, full);
      if (!isMoved) continue;
      for (const { before, after } of pending.moveTo(merged).services) {
        if (before !== undefined) reported.delete(before.key);
        if (after !== undefined) reported.set(after.key, after);
      }
      expect(merged.services).toEqual(direct.services);
      expect(reported).toEqual(direct.services);
    }
  });
  await fc.assert(property);
});
