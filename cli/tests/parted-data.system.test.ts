import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { orch } from "../../test/fixtures/orch-process.ts";

/* What the commands say when a service is parted from its data, with two nodes in memory. */

let server: ApiServer;

beforeEach(async () => {
  server = await ApiServer.start();
});

afterEach(() => server.stop());

/** Returns the exit code and stderr of a command, after the cluster has acted on it. */
async function said(...words: string[]): Promise<string> {
  const { api, folder, world } = server;
  const host = `unix://${api.addresses.socketPath}`;
  const env = { ORCH_HOST: host, XDG_STATE_HOME: folder, DOCKER_CONFIG: folder };
  const { code, stderr } = await orch(words, env);
  world.pass(30_000);
  return `${code} ${stderr}`;
}

function file(job: string, mount: string, name = "one"): string {
  const path = join(server.folder, `${job}.yaml`);
  const services = `{s: {image: web, restart: always, volumes: ["${mount}"]}}`;
  writeFileSync(path, `name: ${job}\nservices: ${services}\nvolumes: {v: {name: ${name}}}`);
  return path;
}

test("a plan and a run say once that a renamed volume starts empty, and the advice works", async () => {
  expect(await said("run", file("j", "v:/v"))).not.toContain("starts empty");
  const renamed = file("j", "v:/v", "two");
  const warning = /\/v of s starts empty. Its data stays on a, in the volume one.*`name: one`/s;
  expect(await said("plan", renamed)).toMatch(warning);
  // No time passes in the cluster meanwhile, so this wait fails.
  const run = await said("run", "--timeout", "1s", renamed);
  expect(run).toMatch(warning);
  expect(run.match(/starts empty/g)).toHaveLength(1);
  expect(run).toMatch(/^[1-9]/);
  expect(await said("run", "-d", renamed)).not.toContain("starts empty");
  expect(await said("run", "-d", file("j", "v:/v"))).not.toContain("starts empty");
});

test("a move names the job that reads its path", async () => {
  await said("run", file("j", "/srv/media:/m"));
  await said("run", file("k", "/srv/media:/m:ro"));
  server.world.join("b", server.machine, { mayVote: false });
  server.world.pass(3_000);
  expect(await said("volume", "move", "--detach", "j:/srv/media", "b")).toMatch(
    /^0 .*k\.s also mounts \/srv\/media, and stays with the old files on a.*node\.hostname == b/s,
  );
});
