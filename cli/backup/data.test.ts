import { expect, test } from "vitest";
import { convertBackup } from "../../runtime/format-1/convert.ts";
import { recorded } from "../../test/releases/recorded.ts";
import { restorableData } from "./data.ts";

const state = convertBackup(recorded("2bb5158").histories.at(-1)?.snapshots.at(-1)?.chunks ?? []);

test("data stays tied to its node if that is a member, or if the backup knows engines", () => {
  for (const members of [new Set(state.nodes.keys()), null]) {
    const data = restorableData(state, members);
    expect(data).toMatchObject({ records: [{ name: "shop_data" }], unplaced: [] });
  }
});

test("a service of an old backup does not wait for a node that is gone, and is named", () => {
  const warning = expect.stringMatching(/shop\.db .* shop_data on n\d/);
  const data = restorableData(state, new Set(["another"]));
  expect(data).toEqual({ records: [], unplaced: [{ job: "shop", warning }] });
});
