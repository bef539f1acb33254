import { beforeAll, describe, expect, test } from "vitest";
import type { Machine } from "../fixtures/machine.ts";
import { IMAGE, on, server } from "../fixtures/machine-image.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { docker29Client } from "../needs/newer.ts";

/* One cluster with three kinds of Docker, each with another log driver. */

const machines = testMachines(3, ["installed", "newest", "newest-containerd"]);
const [one, two, three] = [machines.at(1), machines.at(2), machines.at(3)];
const MAC = "02:42:ac:11:65:43";

async function restartEngine(machine: Machine, flags: string): Promise<void> {
  await machine.end("engine", "TERM");
  await machine.startEngine(flags);
}

beforeAll(async () => {
  await machines.start();
  await restartEngine(two, "--log-driver syslog --log-opt syslog-address=udp://127.0.0.1:514");
  await restartEngine(three, "--log-driver none");
  for (const machine of machines.all) {
    await machine.sh(`{ cat /etc/hosts; echo ${one.host} one.test; } >/run/hosts
      mount --bind /run/hosts /etc/hosts`);
  }
  await one.startNode("init --advertise one.test");
  await Promise.all([two.join(one), three.join(one)]);
  const command = "sh -c 'echo up; exec httpd -f -p 0.0.0.0:80 -h /www'";
  const services = machines.all.map((machine) => [
    machine.name,
    server(machine, { command, ports: [`808${machine.number}:80`], dns: ["pihole"] }),
  ]);
  await one.run("shop", { services: Object.fromEntries(services) });
}, 300_000);

test("names and published ports lead from each engine to each other one", async () => {
  for (const from of machines.all) {
    const container = await machines.container(`shop.${from.name}`);
    for (const { name, number } of machines.all) {
      const answer = `shop.${name} on ${name} to `;
      await expect.poll(() => container.fetch(name)).toBe(answer + container.address);
      await expect
        .poll(() => machines.client.fetch(`${from.host}:808${number}`))
        .toBe(answer + machines.client.host);
    }
  }
});

test("a task has the log driver of its engine, and `orch logs` works or says why not", async () => {
  const inspect = "docker inspect -f '{{.HostConfig.LogConfig.Type}}' $(docker ps -q)";
  const drivers = await Promise.all(machines.all.map((machine) => machine.sh(inspect)));
  expect(drivers).toEqual(["json-file", "syslog", "none"]);
  expect(await one.sh("orch logs shop.m2")).toContain("up");
  const { code, stderr } = await one.attempt("orch logs shop.m3");
  expect([code, stderr]).toEqual([1, expect.stringContaining("its log driver is none")]);
});

test("a container on the engine's own bridge gets its MAC address", async () => {
  const keys = { network_mode: "bridge", mac_address: MAC };
  const services = machines.all.map((each) => [
    each.name,
    server(null, { ...keys, deploy: on(each) }),
  ]);
  await one.run("lan", { services: Object.fromEntries(services) });
  for (const { name } of machines.all)
    expect(await (await machines.container(`lan.${name}`)).sh("ip link")).toContain(MAC);
});

describe.each([one, three])("the client of Docker 29 on $name", (machine) => {
  const docker = (words: string, input = ""): Promise<string> =>
    machine.sh(`${docker29Client()} -H unix:///run/orch/docker.sock ${words}`, input);

  test("reads a cluster in which a node and a name server are known by name", async () => {
    expect(await docker("service ls")).toMatch(/shop_m1 +replicated +1\/1/u);
    expect(await docker("stack ps shop")).toMatch(/shop_m2\.1 .* m2 +Running +Running/u);
    expect(await docker("network inspect -v shop_default")).toContain(`"IP": "${two.host}"`);
    expect(await docker("network ls")).toContain("shop_default");
    expect(await docker("node inspect --pretty m1")).toContain("one.test");
    expect(await docker("info")).toContain("Swarm: active");
    expect(await docker("service logs shop_m1")).toMatch(/\| up$/u);
  });

  test("creates, updates and removes a service and a stack in an existing network", async () => {
    const flags = "-d --no-resolve-image";
    await docker(
      `service create ${flags} --name idle --replicas 0 --network shop_default ${IMAGE}`,
    );
    await docker(`service update ${flags} --env-add A=1 idle`);
    expect(await docker("service inspect --pretty idle")).toContain("A=1");
    await docker("service rm idle");
    const stack = {
      services: { app: { image: IMAGE, deploy: { replicas: 0 } } },
      networks: { default: { name: "shop_default", external: true } },
    };
    await docker("stack deploy -d --resolve-image never -c - more", JSON.stringify(stack));
    expect(await docker("stack services more")).toContain("more_app");
    await docker("stack rm more");
    expect(await docker("service ls")).not.toMatch(/idle|more_app/u);
  });
});
