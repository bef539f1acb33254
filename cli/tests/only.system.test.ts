import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { orch, type OrchFinished } from "../../test/fixtures/orch-process.ts";

interface Shop {
  readonly cli: (...words: string[]) => Promise<OrchFinished>;
  readonly services: () => readonly string[] | undefined;
}

async function shop(): Promise<Shop> {
  const server = await ApiServer.start();
  const folder = mkdtempSync(join(tmpdir(), "orch-only-"));
  onTestFinished(async () => {
    await server.stop();
    rmSync(folder, { recursive: true });
  });
  const file = join(folder, "compose.yaml");
  const services = "app: {image: a}, db: {build: .}, seed: {image: a, profiles: [tools]}";
  writeFileSync(file, `name: shop\nservices: {${services}}`);
  const environment = {
    ORCH_HOST: `unix://${server.api.addresses.socketPath}`,
    DOCKER_HOST: `unix://${folder}/none.sock`,
    COMPOSE_FILE: file,
  };
  return {
    cli: (...words) => orch(words, environment),
    services: () =>
      server.machine.node.replica.state.jobs.get("shop")?.spec.services.map(({ name }) => name),
  };
}

test("a one-off command names a service's profile as the cause", async () => {
  const { cli } = await shop();
  for (const name of ["seed", "shop.seed"])
    expect((await cli("task", "run", name)).stderr).toMatch(/profile is not active.*--only seed/su);
  expect((await cli("task", "run", "other.seed")).stderr).not.toContain("--only");
});

test("--only builds and deploys no other service, and refuses unknown names", async () => {
  const { cli, services } = await shop();
  expect((await cli("run", "--only", "ap")).stderr).toContain("You can deploy app and db");
  expect(await cli("plan", "--only", "app")).toMatchObject({ code: 2 });
  expect(await cli("run", "-d", "--only", "app")).toMatchObject({ code: 0 });
  expect(await cli("run", "-d", "--profile", "*", "--only", "seed")).toMatchObject({ code: 0 });
  expect(services()).toEqual(["app", "seed"]);
});
