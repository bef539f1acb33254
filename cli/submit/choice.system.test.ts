import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { HEADERS } from "../../contract/input.ts";
import { orch, sendJson, TestApi } from "../../test/fixtures/api.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-env-"));
const path = join(folder, "compose.yaml");
writeFileSync(path, "name: shop\nservices: {web: {command: [sleep, '1']}}");
for (const name of ["live", "staging"]) writeFileSync(join(folder, name), `STAGE=${name}`);
writeFileSync(join(folder, "named"), "COMPOSE_PROJECT_NAME=trial");
afterAll(() => rmSync(folder, { recursive: true }));

async function serve(): Promise<TestApi> {
  const written = sendJson({ version: 2, changed: false, name: "shop", warnings: [] });
  const api = await TestApi.start({
    "GET /v1/jobs/shop/history": sendJson([{}, { flags: ["--only=web", "--env-file=live"] }]),
    ...Object.fromEntries(["-", "shop", "trial"].map((name) => [`PUT /v1/jobs/${name}`, written])),
  });
  onTestFinished(() => api.stop());
  return api;
}

test.each([
  ["staging", [], true],
  ["staging", ["--name", "shop"], false],
  ["live", [], false],
  ["named", [], false],
])("--env-file %s with %j warns: %s", async (file, flags, warns) => {
  const api = await serve();
  const args = ["run", path, "--no-wait", "--env-file", join(folder, file), ...flags];
  const { code, stderr } = await orch(args, { ORCH_HOST: api.host });
  expect([code, stderr.includes("existing job shop")]).toEqual([0, warns]);
  const sent = api.seen.find(({ method }) => method === "PUT")?.headers["orch-flags"];
  expect(HEADERS["orch-flags"].parse(sent)).toEqual([
    "--file=compose.yaml",
    ...(flags.length > 0 ? [flags.join("=")] : []),
    `--env-file=${file}`,
  ]);
});

test("`orch logs --env-file` asks for the job that the file names", async () => {
  const api = await serve();
  await orch(["logs", "--env-file", join(folder, "named")], {
    ORCH_HOST: api.host,
    COMPOSE_FILE: path,
  });
  expect(api.seen.map(({ url }) => url)).toContain("/v1/jobs/trial");
});
