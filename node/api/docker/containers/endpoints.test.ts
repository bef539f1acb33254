import { expect, test } from "vitest";
import { TASK_ID_LABEL } from "../../../../state/tasks/swarm-identity.ts";
import { swarmTaskId } from "../../../../state/swarm/ids.ts";
import { dockerRequest } from "../../../../test/fixtures/docker-api.ts";
import { overlayShop } from "../../../../test/fixtures/overlay-shop.ts";

const cluster = overlayShop();
const task = cluster.task("shop", "vault", 1);
const Labels = { "orch.task": task.id, [TASK_ID_LABEL]: swarmTaskId(task) };
const lan = { IPAddress: "192.168.1.5", NetworkID: "lan" };
const NetworkSettings = { Networks: { bridge: { IPAddress: task.address, NetworkID: "b" }, lan } };

function through(path: string, body: unknown): ReturnType<typeof dockerRequest> {
  return dockerRequest(cluster, `GET ${path}`, null, { engine: () => ({ status: 200, body }) });
}

test("a container has the cluster's networks in place of the overlay's bridge", async () => {
  const network = await dockerRequest(cluster, "GET /networks/shop_back");
  const shop_back = { IPAddress: task.address, NetworkID: network.body.Id };
  const rest = { Id: "c", Config: { Labels, User: "u" } };
  const { body } = await through("/containers/c/json", { ...rest, NetworkSettings });
  expect(body).toEqual({ ...rest, NetworkSettings: { Networks: { lan, shop_back } } });
});

test("other containers stay as the engine has them, also those of another cluster", async () => {
  const others = [
    { Labels: null },
    { Labels: { ...Labels, [TASK_ID_LABEL]: "x" }, NetworkSettings },
  ];
  const { body } = await through("/containers/json", [{ Labels, NetworkSettings }, ...others]);
  expect(body[0]).toHaveProperty("NetworkSettings.Networks.shop_back");
  expect(body.slice(1)).toEqual(others);
});

test("a mistake in the label that chooses the socket is refused", async () => {
  const TaskTemplate = { ContainerSpec: { Image: "a" } };
  const spec = { Name: "a", Labels: { "orch.docker-api": "engin" }, TaskTemplate };
  const { body } = await dockerRequest(cluster, "POST /services/create", spec);
  expect(body.message).toContain("must be swarm or engine");
});
