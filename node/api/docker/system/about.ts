import { availableParallelism, hostname, machine, release, totalmem } from "node:os";
import { z } from "zod";
import { swarmNodeId } from "../../../../state/swarm/ids.ts";
import { within } from "../../../../io/waits.ts";
import { type DockerCall, type Endpoint, ok, type Reply } from "../endpoint.ts";
import { addressOf } from "../objects/node-shape.ts";
import { offeredMinor, OLDEST_MINOR } from "../versions.ts";
import { clusterInfo } from "./swarm.ts";

/* Clients ask for `version` and `info` first, so these need neither a manager nor an engine. */

const ENGINE_INFO_MS = 3_000;

const infoSchema = z.looseObject({ Warnings: z.array(z.string()).nullish() });
const componentsSchema = z.array(z.unknown()).catch([]);

async function version({ node, backend }: DockerCall): Promise<Reply> {
  const engine = await node.engineVersion();
  const own = backend.local().version;
  return ok({
    Version: own,
    Os: process.platform,
    Arch: process.arch === "x64" ? "amd64" : process.arch,
    KernelVersion: release(),
    Platform: { Name: "orch" },
    ...engine?.about,
    Components: [
      ...componentsSchema.parse(engine?.about["Components"]),
      { Name: "orch", Version: own },
    ],
    ApiVersion: `1.${offeredMinor(engine)}`,
    MinAPIVersion: `1.${OLDEST_MINOR}`,
  });
}

async function info(call: DockerCall): Promise<Reply> {
  const answer = await within(call.engine(), ENGINE_INFO_MS);
  const { data: engine } = infoSchema.safeParse(answer?.status === 200 ? answer.body : null);
  const { id, clusterId, addresses, manager } = call.backend.local();
  const { members } = call.node;
  const managers = members.filter((member) => member.isWorker !== true);
  const isWorker = members.some((member) => member.id === id && member.isWorker === true);
  const warnings = [
    ...(engine?.Warnings ?? []),
    ...(engine === undefined ? ["WARNING: No container engine answers on this orch node"] : []),
    ...(manager === null ? ["WARNING: This orch node does not reach a manager"] : []),
  ];
  return ok({
    ...(engine ?? machineInfo()),
    Swarm: {
      NodeID: swarmNodeId(id),
      NodeAddr: addressOf({ addresses }).host,
      LocalNodeState: "active",
      ControlAvailable: !isWorker,
      Error: "",
      RemoteManagers: managers.map((member) => ({
        NodeID: swarmNodeId(member.id),
        Addr: addressOf(member).withPort,
      })),
      ...(!isWorker && {
        Nodes: members.length,
        Managers: managers.length,
        Cluster: clusterInfo(clusterId),
      }),
    },
    Warnings: warnings.length === 0 ? null : warnings,
  });
}

function machineInfo(): object {
  return {
    Name: hostname(),
    OSType: process.platform,
    Architecture: machine(),
    KernelVersion: release(),
    NCPU: availableParallelism(),
    MemTotal: totalmem(),
    SystemTime: new Date().toISOString(),
    IndexServerAddress: "https://index.docker.io/v1/",
  };
}

async function distribution({ node, request, headers }: DockerCall): Promise<Reply> {
  const { status, body } = await node.describeImage(request.id, headers["x-registry-auth"] ?? "");
  return ok(body, status);
}

export const ABOUT_ENDPOINTS: readonly Endpoint[] = [
  { method: "GET", path: "/version", questions: [], run: version },
  { method: "GET", path: "/info", questions: [], run: info },
  { method: "GET", path: "/distribution/{id...}/json", questions: [], run: distribution },
];
