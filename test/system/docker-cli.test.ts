import { expect, test } from "vitest";
import { IMAGE } from "../fixtures/machine-image.ts";
import { testMachines } from "../fixtures/test-machines.ts";

/* The essentials of the Docker API. `npm run compare:swarm` tries all commands. */

const machines = testMachines(1);
const one = machines.at(1);
const DEPLOY = "stack deploy --resolve-image never -c - shop";
const STACK = `
version: "3.8"
services:
  web:
    image: ${IMAGE}
    command: sh -c 'echo $$GREETING $$(cat /run/secrets/name); exec sleep 3600'
    environment: [GREETING=hello]
    secrets: [name]
    stop_signal: SIGKILL
    deploy: {update_config: {order: stop-first}}
secrets:
  name: {file: name.txt}
`;

test("the Docker CLI deploys, shows, updates and removes a stack", async () => {
  await machines.start();
  await machines.form(1);
  await one.sh("echo world >name.txt");
  expect(await one.docker(DEPLOY, STACK)).toContain("Creating service shop_web");
  const first = await machines.container("shop.web");
  expect(await one.docker(DEPLOY, STACK)).toContain("Updating service shop_web");
  expect(await one.docker("stack ls")).toMatch(/^shop +1\b/m);
  expect(await one.docker("service ls")).toMatch(/shop_web +replicated +1\/1/);
  expect(await one.docker("stack ps shop")).toMatch(/shop_web\.1 .* m1 +Running +Running/);
  expect(await one.docker("ps -q --no-trunc -f name=shop_web.1")).toBe(first.id);
  const logs = (): Promise<string> => one.docker("service logs shop_web");
  await expect.poll(logs).toMatch(/^shop_web\.1\.\w{12}@m1 +\| hello world$/);

  await one.docker("service update -d --env-add GREETING=goodbye shop_web");
  await expect.poll(logs, { interval: 200 }).toContain("goodbye world");

  await one.docker("stack rm shop");
  for (const list of ["service ls", "secret ls", "network ls -f name=shop", "ps"])
    await expect.poll(() => one.docker(`${list} -q`)).toBe("");
});
