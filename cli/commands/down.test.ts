import { expect, test } from "vitest";
import type { EngineVolumeView } from "../../contract/volumes.ts";
import { sortVolumes } from "./down.ts";

function volume(name: string, changes: Partial<EngineVolumeView> = {}): EngineVolumeView {
  const flags = { isExternal: false, isAnonymous: false, device: null };
  return { name, node: "a", nodeName: "a", job: "shop", usedBy: ["shop"], ...flags, ...changes };
}

test("only the volumes that a job has created for itself go with it", () => {
  const volumes = [
    volume("own"),
    volume("dropped", { usedBy: [] }),
    volume("lent", { usedBy: ["shop", "blog"] }),
    volume("borrowed", { job: "blog" }),
    volume("declared", { isExternal: true }),
    volume("in-file", { usedBy: [] }),
    volume("unrelated", { job: "blog", usedBy: [] }),
  ];
  const { doomed, kept } = sortVolumes("shop", volumes, ["in-file"]);
  expect(doomed.map(({ name }) => name)).toEqual(["own", "dropped"]);
  expect(kept).toEqual([
    "Kept lent on a, because job blog uses it.",
    "Kept borrowed on a, because this job has not created it.",
    "Kept declared on a, because it is external.",
    "Kept in-file on a, because it is external.",
  ]);
});
