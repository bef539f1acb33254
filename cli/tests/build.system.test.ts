import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { ServiceSpec } from "../../state/spec.ts";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { orch, type OrchFinished } from "../../test/fixtures/orch-process.ts";

/* What works without a Docker engine. test/drills/build.test.ts has the real builds. */

interface Shop {
  readonly server: ApiServer;
  readonly run: (web: string, ...flags: string[]) => Promise<OrchFinished>;
  readonly web: () => ServiceSpec | undefined;
}

async function shop(): Promise<Shop> {
  const server = await ApiServer.start();
  const folder = mkdtempSync(join(tmpdir(), "orch-build-"));
  onTestFinished(async () => {
    await server.stop();
    rmSync(folder, { recursive: true });
  });
  const file = join(folder, "compose.yaml");
  const environment = {
    ORCH_HOST: `unix://${server.api.addresses.socketPath}`,
    DOCKER_HOST: `unix://${folder}/none.sock`,
  };
  return {
    server,
    run: (web, ...flags) => {
      writeFileSync(file, `name: shop\nservices: {web: {${web}}}`);
      return orch(["run", "-d", ...flags, file], environment);
    },
    web: () => server.machine.node.replica.state.jobs.get("shop")?.spec.services[0],
  };
}

function saying(text: string, code: number): object {
  return { code, stderr: expect.stringContaining(text) };
}

test("without an engine, only a service that names an image can run", async () => {
  const { run, web } = await shop();
  expect(await run("build: .")).toMatchObject(saying("Cannot build web", 1));
  expect(await run("build: .", "--no-build")).toMatchObject(saying("has not been built", 1));
  expect(web()).toBeUndefined();
  expect(await run("build: ., image: a")).toMatchObject(saying("it is not built, because", 0));
});

test("each submission gets the pin that it carries, whatever its tag stands for", async () => {
  const { server, web } = await shop();
  const put = async (service: string, key: string): Promise<number> => {
    const images = [
      { service, pin: { digest: null, id: key, content: key }, architectures: ["x64"] },
    ];
    const compose = "services: {web: {image: a, pull_policy: never}}";
    const { statusCode, body } = await server.pool.request({
      method: "PUT",
      path: "/v1/jobs/shop",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ compose, images }),
    });
    await body.dump();
    return statusCode;
  };
  for (const key of ["1", "2", "1"].map((digit) => `sha256:${digit.repeat(64)}`)) {
    await put("web", key);
    expect(web()).toMatchObject({ imagePin: { content: key }, architectures: ["x64"] });
    expect(web()?.pull).toBeUndefined();
  }
  expect(await put("other", `sha256:${"3".repeat(64)}`)).toBe(400);
});
