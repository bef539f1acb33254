import { afterAll, beforeAll, expect, test } from "vitest";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { orch } from "../../test/fixtures/orch-process.ts";
import type { OrchFinished } from "../../test/fixtures/orch-process.ts";

// Runs the real program against the real API of a node in memory.

let server: ApiServer;

beforeAll(async () => {
  server = await ApiServer.start();
});

afterAll(() => server.stop());

async function submit(name: string, service: object = {}): Promise<void> {
  const file = { services: { web: { image: "web", ...service } }, volumes: { data: {} } };
  const body = JSON.stringify({ compose: JSON.stringify(file) });
  const headers = { "content-type": "application/json" };
  const path = `/v1/jobs/${name}`;
  const reply = await server.pool.request({ method: "PUT", path, headers, body });
  expect([reply.statusCode, await reply.body.text()]).toEqual([200, expect.any(String)]);
}

function run(...words: readonly string[]): Promise<OrchFinished> {
  return orch(words, { ORCH_HOST: `unix://${server.api.addresses.socketPath}` });
}

function containersOf(job: string): number {
  const all = [...server.machine.machine.containers.values()];
  return all.filter(({ spec }) => spec.job === job).length;
}

test("a running job is refused, and a stopped one is gone with everything but its data", async () => {
  await submit("shop", { volumes: ["data:/data"] });
  await submit("other");
  const refused = await run("job", "rm", "shop");
  expect(refused).toMatchObject({ code: 1, stdout: "" });
  expect(refused.stderr).toContain('Job "shop" was not stopped, so it was not removed');
  expect(refused.stderr).toContain("`orch stop shop`");
  await run("stop", "shop");
  expect(containersOf("shop")).toBe(1);
  const removed = await run("job", "rm", "shop");
  expect(removed).toMatchObject({ code: 0, stdout: "" });
  expect(removed.stderr).toContain("Job shop was removed.\nThe data of shop_data stays.");
  expect(removed.stderr).toContain("`orch volume ls`");
  expect(containersOf("shop")).toBe(0);
  expect((await run("job", "ls", "-q")).stdout).toBe("other\n");
  expect((await run("ps", "--all")).stdout).not.toContain("shop");
  expect((await run("events", "--job", "shop")).stdout).toMatch(
    /^\S+ {2}#\d+ +job shop {2}removed {2}its last version was 1\n$/,
  );
  expect((await run("volume", "ls", "-q")).stdout).toBe("shop_data\n");
  expect(await run("job", "rm", "shop")).toMatchObject({ code: 1 });
});

test("with --force, running jobs are stopped and removed, and one refusal does not stop the rest", async () => {
  await submit("a");
  await submit("b");
  const done = await run("job", "rm", "--force", "a", "none", "b", "--json");
  expect(done.code).toBe(1);
  const none = { volumes: [] };
  expect(JSON.parse(done.stdout)).toEqual([
    { name: "a", ...none },
    { name: "b", ...none },
  ]);
  expect(JSON.parse(done.stderr)).toMatchObject({ code: "not-found" });
  expect([containersOf("a"), containersOf("b")]).toEqual([0, 0]);
});

test("a job can be scaled and rolled back, and a plan only says what would change", async () => {
  await submit("life");
  expect(await run("scale", "life=3", "--no-wait")).toMatchObject({ code: 0 });
  const planned = await run("plan", "--name", "life", "--image", "web");
  expect(planned).toMatchObject({ code: 2, stdout: expect.stringMatching(/stop +life\.web\.3/) });
  expect((await run("rollback", "life", "--no-wait")).stderr).toContain("returns to version");
  expect((await run("job", "diff", "life")).stdout).toContain("deploy.replicas: 3 → 1");
});
