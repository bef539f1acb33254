import { expect, onTestFinished, test } from "vitest";
import { type ApiHandler, orch, sendJson, TestApi } from "../../test/fixtures/api.ts";

function inTurn(...answers: ApiHandler[]): ApiHandler {
  return (...request) => (answers.length > 1 ? answers.shift() : answers[0])?.(...request);
}

const refusal = (code: string, status: number, details: object): ApiHandler =>
  sendJson({ code, message: code, hint: "", details }, status);

test("a verification that waits for another job's says so, and hides its progress", async () => {
  const other = { job: "shop-verify", of: "shop", index: 1, phase: "check", message: "starting" };
  const api = await TestApi.start({
    "GET /v1/backup-targets": sendJson([{ name: "far", proofs: [{ job: "gitea" }] }]),
    "POST /v1/backup-targets/far/verify": inTurn(
      refusal("conflict", 409, { isBusy: true, job: other.job }),
      refusal("not-found", 404, {}),
    ),
    "GET /v1/jobs/shop-verify/clone": inTurn(
      sendJson(other),
      sendJson(other),
      sendJson({ ...other, phase: "gone" }),
    ),
  });
  onTestFinished(() => api.stop());
  const { stderr } = await orch(["backup", "verify", "--job", "gitea"], { ORCH_HOST: api.host });
  expect(stderr).toContain("Waiting for an earlier verification of shop");
  expect(stderr).not.toContain("starting");
});
