import { expect, test } from "vitest";
import { swarmIdentity, swarmTaskName } from "../../../../state/tasks/swarm-identity.ts";
import type { TestCluster } from "../../../../test/fixtures/cluster.ts";
import { type DockerAnswer, dockerRequest } from "../../../../test/fixtures/docker-api.ts";
import { RollingCluster } from "../../../../test/fixtures/rolling-cluster.ts";

const labels = { "traefik.enable": "true" };

/** The images of the tasks to which Traefik sends requests. */
async function servers(cluster: TestCluster): Promise<readonly string[]> {
  const filters = encodeURIComponent('{"service":["j_web"],"desired-state":["running"]}');
  const answer = await dockerRequest(cluster, `GET /tasks?filters=${filters}`);
  return answer.body.flatMap(({ Status, Spec }: DockerAnswer["body"]) =>
    Status.State === "running" ? Spec.ContainerSpec.Image : [],
  );
}

test.each(["v2", "dies", "checked-dies"])(
  "a proxy sees only proven tasks in an update to %s",
  async (image) => {
    const cluster = new RollingCluster({ labels, replicas: 1 });
    cluster.update(image);
    for (let second = 0; second < 10; second++) {
      cluster.run(1);
      expect(await servers(cluster)).toEqual([expect.stringMatching(/^v/)]);
    }
  },
);

test("a proxy keeps the last task of a service while orch restarts on its node", async () => {
  const cluster = new RollingCluster({ labels, replicas: 2 });
  cluster.liveness("a", "down");
  expect(await servers(cluster)).toHaveLength(1);
  cluster.now += 60_000;
  cluster.liveness("b", "down");
  cluster.now += 14_000;
  expect(await servers(cluster)).toHaveLength(1);
  cluster.now += 1_000;
  expect(await servers(cluster)).toEqual([]);
});

test.each(["service", "system", "batch"] as const)(
  "the containers of a %s have the names of their tasks",
  async (type) => {
    const cluster = new RollingCluster({ type, replicas: type === "system" ? 1 : 3 });
    expect(cluster.live("j")).toHaveLength(3);
    for (const task of cluster.live("j")) {
      const name = swarmTaskName(swarmIdentity(task, task.node ?? "", cluster.state));
      expect((await dockerRequest(cluster, `GET /tasks/${name}`)).status).toBe(200);
    }
  },
);

test("a new proxy that looks for a Swarm on the engine's socket gets a warning", async () => {
  const socket = "/var/run/docker.sock";
  const Mounts = [{ Type: "bind", Source: socket, Target: socket }];
  const ContainerSpec = { Image: "traefik", Args: ["--providers.swarm"], Mounts };
  const body = { Name: "edge", TaskTemplate: { ContainerSpec } };
  const answer = await dockerRequest(new RollingCluster({}), "POST /services/create", body);
  expect(answer.body.Warnings).toEqual([expect.stringContaining("orch.docker-api: swarm")]);
});

test("a service gets the warnings of `orch run`, such as that about Traefik's labels", async () => {
  const Labels = { "traefik.enable": "true", "traefik.http.routers.web.rule": "Host(`a.test`)" };
  const body = { Name: "web", Labels, TaskTemplate: { ContainerSpec: { Image: "web" } } };
  const answer = await dockerRequest(new RollingCluster({}), "POST /services/create", body);
  expect(answer.body.Warnings).toEqual([expect.stringContaining("Traefik will use port 80")]);
});
