import { expect, onTestFinished, test } from "vitest";
import { fault } from "../../lib/errors.ts";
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

test.for(["-y", "-vy"])("a refused `down %s` leaves the job's one-off commands", async (flag) => {
  const job = jobView();
  const oneOff = jobView({ name: "a-migration", oneOff: { job: job.name, service: "web" } });
  const details = { outdatedOn: "n1", hasFolders: true };
  const api = await TestApi.start({
    "GET /v1/jobs": sendJson([oneOff, job]),
    [`GET /v1/jobs/${job.name}`]: sendJson(job),
    "GET /v1/engine-volumes": sendJson({ volumes: [], silent: [] }),
    [`DELETE /v1/jobs/${job.name}`]: sendJson(
      fault("conflict", "It has a mirror", "", details),
      409,
    ),
  });
  onTestFinished(() => api.stop());
  const { stderr } = await orch(["down", job.name, flag], { ORCH_HOST: api.host });
  expect(stderr).toContain("It has a mirror");
  expect(api.seen.filter(({ method }) => method !== "GET")).toHaveLength(1);
});
