import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import type { EngineVolumeView } from "../../../contract/data/volumes.ts";
import { declaredExternal, sortVolumes } from "./down.ts";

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

const NO_CLUSTER = { find: async () => null };

test("the project's file protects its external volumes, also if the user names the job", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-down-"));
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(folder, { recursive: true });
  });
  const file = join(folder, "compose.yaml");
  vi.stubEnv("COMPOSE_FILE", file).stubEnv("XDG_STATE_HOME", folder);
  expect(await declaredExternal(NO_CLUSTER, "shop")).toEqual([]);
  const volumes = "volumes: {data: {external: true, name: shop_data}}";
  writeFileSync(file, `name: shop\nservices: {db: {image: db}}\n${volumes}`);
  expect([
    await declaredExternal(NO_CLUSTER, "shop"),
    await declaredExternal(NO_CLUSTER, "blog"),
  ]).toEqual([["shop_data"], []]);
});
