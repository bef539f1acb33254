import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { proxyWarnings } from "./proxy-warning.ts";

const PROXY = { httpsProxy: "http://me:secret@proxy.example:3128" };

test.each([
  [{ proxies: { default: PROXY } }, "image: a", 1],
  [{ proxies: { "tcp://here": PROXY } }, "image: a", 1],
  [{ proxies: { "tcp://there": PROXY } }, "image: a", 0],
  [{ proxies: { default: PROXY } }, "image: a, environment: [https_proxy]", 0],
  [{ proxies: { default: PROXY } }, "command: a", 0],
  [{ proxies: { default: { noProxy: "a" } } }, "image: a", 0],
  [null, "image: a", 0],
])("Docker's settings %j and the job %j give %d warnings", (config, job, count) => {
  const folder = mkdtempSync(join(tmpdir(), "orch-proxy-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "config.json"), JSON.stringify(config));
  const warnings = proxyWarnings(job, { DOCKER_CONFIG: folder, DOCKER_HOST: "tcp://here" });
  expect(warnings).toHaveLength(count);
  expect(JSON.stringify(warnings)).not.toContain("secret");
});
