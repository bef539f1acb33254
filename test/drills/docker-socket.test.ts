import { beforeAll, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { server } from "../fixtures/machine-image.ts";
import type { Container } from "../fixtures/machines.ts";
import { testMachines } from "../fixtures/test-machines.ts";

// Covers: node/api/docker/containers/ node/api/docker/relay/ node/api/docker/server/
// Covers: node/api/docker/system/

/* Containers that use the Docker API of the cluster, while their machine has faults. */

const machines = testMachines(2);
const [one, two] = [machines.at(1), machines.at(2)];
const SOCKET = "/var/run/docker.sock";
const RELAY = "pgrep -f '/relay[.]mjs'";
const PATIENCE = { timeout: 60_000, interval: 500 };
const DOCKER_GID = "4321";

beforeAll(async () => {
  await machines.start("add curl");
  await two.sh(`chgrp ${DOCKER_GID} ${SOCKET}`);
  await machines.form(2);
  const volumes = [`${SOCKET}:${SOCKET}`];
  await one.run("tools", {
    // A slow restart of a node must not be the reason why a task is replaced.
    "x-orch": { replace_after: "10m" },
    services: {
      agent: server(null, { volumes, deploy: { mode: "global" } }),
      local: server(two, { volumes }),
      proxy: server(null, {
        volumes: ["/run/docker.sock:/run/other/api:ro"],
        read_only: true,
        tmpfs: "/run",
        restart: "on-failure",
        deploy: { placement: { constraints: ["node.role == manager", "node.hostname == m2"] } },
      }),
    },
  });
}, 300_000);

function curl(path: string, socket = SOCKET): string {
  return `curl -sSf -m 30 --unix-socket ${socket} http://docker${path}`;
}

// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller knows which path answers what
async function get<Body>(from: Container, path: string): Promise<Body> {
  return JSON.parse(await from.sh(curl(path)));
}

function askProxy(user = "0"): Promise<string> {
  const exec = `docker exec -u ${user} $(docker ps -qf name=tools-proxy-1)`;
  return two.sh(`${exec} ${curl("/services", "/run/other/api")}`);
}

interface Inspected {
  readonly Name: string;
  readonly Config: { readonly Labels: Readonly<Record<string, string>> };
  readonly NetworkSettings: { readonly Networks: Record<string, { readonly NetworkID: string }> };
}

test("Portainer's agent gets the answers that it needs to start", async () => {
  const agents = await machines.containers("tools.agent", 2);
  for (const agent of agents) {
    const info = await get<{ Swarm: { NodeID: string } }>(agent, "/info");
    expect(info).toMatchObject({ Name: agent.machine.name, Swarm: { ControlAvailable: true } });
    const { NodeID } = info.Swarm;
    expect(await get(agent, `/nodes/${NodeID}`)).toHaveProperty("ManagerStatus.Addr");
    const own = await get<Inspected>(agent, "/containers/$(hostname)/json");
    const { Networks } = own.NetworkSettings;
    expect(Networks).toEqual({
      tools_default: expect.objectContaining({ IPAddress: agent.address }),
    });
    const { NetworkID } = present(Networks["tools_default"], "it was just checked");
    expect(await get(agent, `/networks/${NetworkID}`)).toMatchObject({
      Scope: "swarm",
      Driver: "overlay",
      Ingress: false,
    });
    expect(await agent.sh(curl("/containers/json"))).toContain(NetworkID);
    const label = (name: string): string => own.Config.Labels[`com.docker.swarm.${name}`] ?? "";
    expect(await agent.lookup(`tasks.${label("service.name")}`)).toEqual(
      agents.map(({ address }) => address).toSorted(),
    );
    expect(own.Name).toBe(`/tools_agent.${NodeID}.${label("task.id")}`);
    expect(await get(agent, `/tasks/${label("task.id")}`)).toMatchObject({
      NodeID: label("node.id"),
      ServiceID: label("service.id"),
      Status: { ContainerStatus: { ContainerID: agent.id } },
    });
  }
});

test("Portainer can take its snapshot", async () => {
  const agent = present((await machines.containers("tools.agent", 2))[1], "there are two");
  for (const [path, text] of Object.entries({
    "/_ping": "OK",
    "/services": '"com.docker.stack.namespace":"tools"',
    "/nodes": "NanoCPUs",
    "/containers/json?all=1": "/tools-proxy-1",
    "/images/json": "RepoTags",
    "/volumes": "Volumes",
    "/networks": "tools_default",
    "/version": "ApiVersion",
  }))
    expect(await agent.sh(curl(path))).toContain(text);
});

test("an image with nothing but its program finds the socket, also in a folder", async () => {
  await one.sh(
    `tar -ch $(which curl) $(ldd $(which curl) | grep -o '/[^ ]*') | docker import - bare`,
  );
  const services = [`${SOCKET}:${SOCKET}`, "/var/run:/var/run:ro"].map((mount) => ({
    image: "bare",
    pull_policy: "never",
    command: curl("/nodes"),
    read_only: true,
    volumes: [mount],
    deploy: {
      mode: "replicated-job",
      placement: { constraints: ["node.role == manager", "node.hostname == m1"] },
    },
  }));
  await one.run("bare", { services: { file: services[0], folder: services[1] } });
  for (const name of ["file", "folder"])
    await expect
      .poll(() => one.docker(`service logs bare_${name}`), PATIENCE)
      .toContain("NanoCPUs");
  await expect(one.sh(curl("/nodes"))).rejects.toThrow(/503/);
});

test("a service that asks for no manager keeps the engine's socket", async () => {
  const info = await get(await machines.container("tools.local"), "/info");
  expect(info).toHaveProperty("Swarm.LocalNodeState", "inactive");
});

test("the engine's group may use the socket in a container, but not on the machine", async () => {
  expect(await askProxy(`65534:${DOCKER_GID}`)).toContain("tools_agent");
  await expect(askProxy("65534:65534")).rejects.toThrow(/connect/);
  const member = `setpriv --reuid 65534 --regid ${DOCKER_GID} --clear-groups`;
  await expect(two.sh(`cd orch/relay; ${member} ${curl("/_ping", "s")}`)).rejects.toThrow(
    /connect/,
  );
});

test("a command's output arrives after its input has ended", async () => {
  const exec = "docker -H unix://$HOME/orch/relay/s exec -i $(docker ps -qf name=tools-local-1)";
  expect(await two.sh(`head -c 3000000 /dev/zero | ${exec} wc -c`)).toBe("3000000");
});

// The nodes take turns, because a node that goes down three times loses its tasks.
test.for([
  ["KILL", 2],
  ["TERM", 1],
] as const)("the socket outlives a node that gets %s", async ([signal, number]) => {
  const agent = present((await machines.containers("tools.agent", 2))[number - 1], "there are two");
  await agent.machine.end("node", signal);
  await agent.machine.startNode("start");
  await expect.poll(() => agent.sh(curl("/services")), PATIENCE).toContain("tools_agent");
});

test("if the relay dies with its node, only the tasks with its socket are replaced", async () => {
  const { pid } = await machines.container("tools.local");
  await two.end("node", "KILL");
  await two.sh(`kill -9 $(${RELAY})`);
  await expect(askProxy()).rejects.toThrow(/connect/);
  await two.startNode("start");
  await expect.poll(() => askProxy(), PATIENCE).toContain("tools_agent");
  expect(two.log("node")).toContain("the relay of its Docker socket has ended");
  expect((await machines.container("tools.local")).pid).toBe(pid);
});

test("an engine in a real Swarm keeps the containers when it restarts and leaves", async () => {
  await two.sh(`docker swarm init --advertise-addr ${two.host}`);
  const { id } = await machines.container("tools.local");
  await two.end("engine", "TERM");
  await two.startEngine();
  expect(await two.sh("docker ps -aq --no-trunc")).toContain(id);
  const { pid } = await machines.container("tools.local");
  await two.sh("docker swarm leave --force");
  expect((await machines.container("tools.local")).pid).toBe(pid);
});

test("the socket works after a loss of power", async () => {
  await two.powerOff();
  await two.boot();
  await expect.poll(() => askProxy(), PATIENCE).toContain("tools_agent");
});

test("the relay ends when no task needs it", async () => {
  await one.sh("orch job rm --force tools");
  await expect.poll(() => two.sh(`${RELAY} || true`), PATIENCE).toBe("");
});
