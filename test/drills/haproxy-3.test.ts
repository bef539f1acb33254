import { readdirSync } from "node:fs";
import { join } from "node:path";
import { describe } from "vitest";
import { haproxy3Folder } from "../needs/newer.ts";

// Covers: node/features/ingress/proxy node/features/ingress/haproxy/ node/features/ingress/guards/

/* Runs the tests of the proxy with HAProxy 3.0. orch reads PATH when its modules load. */

const FOLDER = join(import.meta.dirname, "../../node/features/ingress");

process.env["PATH"] = `${haproxy3Folder()}:${process.env["PATH"]}`;
for (const file of readdirSync(FOLDER).filter((name) => /^proxy.*\.system\.test\.ts$/.test(name)))
  describe(`3.0: ${file}`, async () => {
    await import(join(FOLDER, file));
  });
