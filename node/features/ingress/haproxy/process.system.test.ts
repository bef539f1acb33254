import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";

const folder = mkdtempSync(join(tmpdir(), "orch-old-haproxy-"));
// orch reads PATH when its modules load.
process.env["PATH"] = `${folder}:${process.env["PATH"]}`;
const { Directory } = await import("../../../../state/overlay/directory.ts");
const { NO_LOG, supplyOf } = await import("../../../../test/fixtures/proxy.ts");
const { Proxy } = await import("../proxy.ts");

afterAll(() => rmSync(folder, { recursive: true }));

test.for([
  ["HAProxy version 2.4.24-0ubuntu0.22.04.3 2025/10/01", /2\.4 is too old.*ppa:vbernat/],
  ["HA-Proxy version 1.8.27-493ce0b 2020/11/06", /1\.8 is too old.*Upgrade the distribution/],
  ["HAProxy version 2.10.1", /does not start/],
] as const)("a proxy with %s says what it lacks", async ([version, words]) => {
  const script = `#!/bin/sh\necho '${version}'\ntest "$1" = -v\n`;
  writeFileSync(join(folder, "haproxy"), script, { mode: 0o755 });
  const overlay = { directory: new Directory(), silent: new Set<never>() };
  const parts = { publish: "127.0.0.1", overlay, accessLog: NO_LOG, log() {} };
  const proxy = new Proxy({ ...parts, folder: join(folder, "proxy") });
  const { problem } = await proxy.supply(supplyOf({}));
  await proxy.close(true);
  expect(`${problem?.message}. ${problem?.hint}`).toMatch(words);
});
