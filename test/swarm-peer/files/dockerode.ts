import Docker from "dockerode";
import { until } from "../../fixtures/node-process.ts";

/* The Swarm calls of dockerode. Prints what they return as JSON. */

const docker = new Docker();
const seen: Record<string, unknown> = {};
const spec = {
  Name: "redis",
  TaskTemplate: {
    ContainerSpec: {
      Image: process.env["IMAGE"],
      Args: ["sh", "-c", "echo ready; exec sleep 3600"],
      StopSignal: "SIGKILL",
    },
    Resources: { Limits: {}, Reservations: {} },
    RestartPolicy: {},
    Placement: {},
  },
  Mode: { Replicated: { Replicas: 1 } },
  EndpointSpec: { Ports: [{ TargetPort: 6379, PublishedPort: 6379 }] },
};

seen["swarm"] = (await docker.swarmInspect()).ID;
const [node] = await docker.listNodes({ filters: JSON.stringify({ name: ["m2"] }) });
seen["node"] = (await docker.getNode(node.ID).inspect()).Spec;

const secret = await docker.createSecret({ Name: "token", Data: btoa("sesame") });
const { Version: first } = await secret.inspect();
await secret.update({ version: first.Index, Name: "token", Labels: { a: "b" } });
seen["secrets"] = await docker.listSecrets();
await secret.remove();

await docker.createService(spec);
const service = docker.getService("redis");
const logs = async (): Promise<string | null> => {
  const bytes: unknown = await service.logs({ stdout: true });
  return Buffer.isBuffer(bytes) && bytes.length > 0 ? bytes.toString() : null;
};
seen["logs"] = await until(() => "The service has no logs", logs, 60_000, 200);
const [task] = await docker.listTasks({ filters: JSON.stringify({ service: ["redis"] }) });
seen["task"] = (await docker.getTask(task.ID).inspect()).Spec;
// dockerode sends each field twice: in the query and in the body.
const update = { ...spec, version: (await service.inspect()).Version.Index, Labels: { a: "b" } };
seen["update"] = await service.update(update);
seen["stale"] = await service.update(update).catch(String);
seen["services"] = (await docker.listServices()).map(({ Spec }) => Spec);
await service.remove();
seen["gone"] = await service.inspect().catch(String);
process.stdout.write(JSON.stringify(seen));
