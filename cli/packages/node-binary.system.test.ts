import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test, vi } from "vitest";
import { fetchNode, NODE_PACKAGES, NODE_VERSION } from "./node-binary.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-node-binary-"));
afterAll(() => {
  vi.unstubAllEnvs();
  rmSync(folder, { recursive: true });
});

test("the servers' Node.js is that of package-lock.json", () => {
  const lock = readFileSync(join(import.meta.dirname, "../../package-lock.json"), "utf8");
  for (const { name, integrity } of Object.values(NODE_PACKAGES))
    expect(JSON.parse(lock)).toMatchObject({
      packages: { [`node_modules/${name}`]: { version: NODE_VERSION, integrity } },
    });
});

test.each([
  ["offline", "echo no network >&2; exit 1", /Cannot download Node.js for Linux.*no network/s],
  ["forged", `echo x >node-linux-arm64-${NODE_VERSION}.tgz`, /has the hash .* but should have/],
])("says why a download is of no use: %s", async (name, script, message) => {
  writeFileSync(join(folder, "npm"), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  vi.stubEnv("PATH", folder);
  await expect(fetchNode("arm64", join(folder, name))).rejects.toThrow(message);
});
