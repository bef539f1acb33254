import { z } from "zod";
import { SERVICE_NAME_LABEL } from "../../../../state/tasks/swarm-identity.ts";
import type { RunningContainer } from "../../../../compose/swarm/shape.ts";
import { type Endpoint, type EngineAnswer, ok } from "../endpoint.ts";
import { dockerError } from "../../../../compose/swarm/errors.ts";

const listSchema = z.array(
  z.object({
    Labels: z.record(z.string(), z.string()).nullish(),
    Mounts: z.array(z.object({ Type: z.string().optional(), Destination: z.string() })).nullish(),
  }),
);

/** Reads an engine's answer to `/containers/json`. Throws OrchError if there is no list. */
export function runningContainers(answer: EngineAnswer | null): readonly RunningContainer[] {
  const { data } = listSchema.safeParse(answer?.body);
  if (data === undefined) throw dockerError(503, "the node's engine does not list its containers");
  return data.flatMap(({ Labels, Mounts }) => {
    const serviceId = Labels?.["com.docker.swarm.service.id"];
    const serviceName = Labels?.[SERVICE_NAME_LABEL] ?? "";
    const volumes = (Mounts ?? []).filter(({ Type }) => Type === "volume");
    return serviceId
      ? { serviceId, serviceName, volumes: volumes.map((each) => each.Destination) }
      : [];
  });
}

/** Docker has no such endpoint. `orch import swarm` uses it to see what runs on a machine. */
export const RUNNING_CONTAINERS: Endpoint = {
  method: "GET",
  path: "/orch/nodes/{id}/containers",
  questions: [],
  run: async ({ node, request }) => ok(await node.containersOn(request.id)),
};
