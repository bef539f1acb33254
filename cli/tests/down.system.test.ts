import { expect, onTestFinished, test } from "vitest";
import { orch, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { jobView } from "../../test/fixtures/views.ts";

test("without a terminal, `down -v` keeps a job whose volumes may be on a silent node", async () => {
  const job = jobView();
  const api = await TestApi.start({
    "GET /v1/jobs": sendJson([job]),
    "GET /v1/engine-volumes": sendJson({ volumes: [], silent: ["n1"] }),
    "GET /v1/volume-data": sendJson({ volumes: [], kept: [] }),
    "GET /v1/tasks": sendJson([{ job: job.name, nodeName: "n1" }]),
  });
  onTestFinished(() => api.stop());
  const { code, stderr } = await orch(["down", job.name, "-v"], { ORCH_HOST: api.host });
  expect({ code, stderr }).toEqual({ code: 64, stderr: expect.stringContaining("from n1") });
  expect(api.seen.filter(({ method }) => method !== "GET")).toEqual([]);
});
