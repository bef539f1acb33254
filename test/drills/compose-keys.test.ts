import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../runtime/docker/client.ts";
import { startPrivateEngine } from "../fixtures/docker-engine.ts";
import { SAME, TOP } from "../fixtures/engine-keys.ts";
import { newestDockerCliFolder } from "../needs/newer.ts";

// Covers: compose/document/ compose/job/ compose/job/data/ compose/job/routes/
// Covers: compose/job/networks/ runtime/docker/ runtime/docker/data/ runtime/docker/status/
// Covers: state/schemas/services/

const IMAGE = "orch-test/busybox:1";

// Debian 12 has no package with Docker Compose 2.
const compose =
  process.env["COMPOSE_PEER"] || join(newestDockerCliFolder(), "cli-plugins/docker-compose");

test("Docker Compose gives the engine the same settings as orch", async () => {
  const engine = await startPrivateEngine();
  onTestFinished(() => engine.stop());
  await engine.importBusybox(IMAGE);
  const folder = mkdtempSync(join(tmpdir(), "orch-compose-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const services = SAME.map(
    ([keys], i) => [`s${i}`, { image: IMAGE, command: "sleep 60", ...keys }] as const,
  );
  const file = { name: "orch-compose", services: Object.fromEntries(services), ...TOP };
  writeFileSync(join(folder, "compose.yaml"), JSON.stringify(file));
  const env = { ...process.env, DOCKER_HOST: engine.host };
  execFileSync(compose, ["create"], { cwd: folder, env, stdio: "pipe" });
  for (const [i, [keys, expected]] of SAME.entries()) {
    const container = connect(engine.address).getContainer(`orch-compose-s${i}-1`);
    expect.soft({ keys, ...(await container.inspect()) }).toMatchObject({ keys, ...expected });
  }
});
