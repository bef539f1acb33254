import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { orch, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { jobView } from "../../test/fixtures/views.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-env-"));
const path = join(folder, "compose.yaml");
writeFileSync(path, "name: shop\nservices: {web: {command: [sleep, '1']}}");
for (const name of ["live", "staging"]) writeFileSync(join(folder, name), `STAGE=${name}`);
writeFileSync(join(folder, "named"), "COMPOSE_PROJECT_NAME=trial");
afterAll(() => rmSync(folder, { recursive: true }));

async function serve(featureLevel: number): Promise<TestApi> {
  const origin = { kind: "file", machine: "m", host: "h", path, envFiles: ["live"] } as const;
  const written = sendJson({ version: 2, changed: false, name: "shop", warnings: [] });
  const api = await TestApi.start({
    "GET /v1/cluster": sendJson({ log: { featureLevel } }),
    "GET /v1/jobs/shop": sendJson(jobView({ origin })),
    ...Object.fromEntries(["-", "shop", "trial"].map((name) => [`PUT /v1/jobs/${name}`, written])),
  });
  onTestFinished(() => api.stop());
  return api;
}

test.each([
  ["staging", [], 3, true],
  ["staging", [], 2, true],
  ["staging", ["--name", "shop"], 3, false],
  ["live", [], 3, false],
  ["named", [], 3, false],
])("--env-file %s with %j at level %i warns: %s", async (file, flags, level, warns) => {
  const api = await serve(level);
  const args = ["run", path, "--no-wait", "--env-file", join(folder, file), ...flags];
  const { code, stderr } = await orch(args, { ORCH_HOST: api.host });
  expect([code, stderr.includes("existing job shop")]).toEqual([0, warns]);
  const put = JSON.stringify(api.seen.find(({ method }) => method === "PUT"));
  expect(put.includes("envFiles")).toBe(level === 3);
});

test("`orch logs --env-file` asks for the job that the file names", async () => {
  const api = await serve(3);
  await orch(["logs", "--env-file", join(folder, "named")], {
    ORCH_HOST: api.host,
    COMPOSE_FILE: path,
  });
  expect(api.seen.map(({ url }) => url)).toContain("/v1/jobs/trial");
});
