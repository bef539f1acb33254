import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { Finding } from "../../../contract/doctor.ts";
import { checkEngineSetup } from "./engine-setup.ts";

/** The findings for an engine that answers `docker info` with `info`. */
async function findingsFor(info: object, hasOverlay = true): Promise<Finding[]> {
  const folder = mkdtempSync(join(tmpdir(), "orch-setup-"));
  const path = join(folder, "engine.sock");
  const server = createServer((_request, response) => response.end(JSON.stringify(info)));
  await once(server.listen(path), "listening");
  onTestFinished(() => {
    server.close();
    rmSync(folder, { recursive: true, force: true });
  });
  const engine = { kind: "there", address: { kind: "socket", path }, id: "a" } as const;
  return checkEngineSetup(engine, hasOverlay);
}

test.for([{}, { DockerRootDir: "/var/lib/docker", MemoryLimit: true }])(
  "an engine that says %j is fine",
  async (info) => expect(await findingsFor(info)).toEqual([]),
);

test("Docker from snap is a problem for the overlay, and is never removed unasked", async () => {
  const info = { DockerRootDir: "/var/snap/docker/common/var-lib-docker" };
  expect(await findingsFor(info)).toMatchObject([
    { severity: "problem", fix: null, hint: expect.stringContaining("snap remove docker") },
  ]);
  expect(await findingsFor(info, false)).toMatchObject([{ severity: "note" }]);
});

test("an engine without a memory controller is reported with the boot setting", async () => {
  expect(await findingsFor({ MemoryLimit: false })).toMatchObject([
    { severity: "note", hint: expect.stringContaining("cgroup_enable=memory") },
  ]);
});
