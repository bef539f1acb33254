import { z } from "zod";
import type { OrchError } from "../../../../lib/errors.ts";
import { swarmClusterId } from "../../../../state/swarm/ids.ts";
import { newSecret } from "../../../network/cluster-id.ts";
import { formatToken, workerTokenOf } from "../../../network/libp2p/token.ts";
import {
  type DockerCall,
  type Endpoint,
  ok,
  type Question,
  type Reply,
  type World,
} from "../endpoint.ts";
import {
  dockerError,
  outOfSequence,
  rpcError,
  unsupported,
} from "../../../../compose/swarm/errors.ts";
import { inspecting } from "../reads.ts";
import { isSet, versionOf } from "../select.ts";
import { valuesAt } from "../fields.ts";

/** The settings of a Swarm, each with the reason why orch does not have it. */
const SETTINGS: Readonly<Record<string, string>> = {
  Labels: "a cluster has no labels",
  "Orchestration.TaskHistoryRetentionLimit": "the history of tasks has a fixed length",
  "Raft.*": "the limits of its log are fixed",
  "Dispatcher.HeartbeatPeriod": "the period of its heartbeats is fixed",
  "CAConfig.*": "its nodes have keys instead of certificates",
  "TaskDefaults.LogDriver.*": "each service chooses its own log driver",
  "EncryptionConfig.AutoLockManagers": "its nodes start without an unlock key",
};

/** Scripts search for the first sentence. */
const ALREADY_MEMBER =
  'This node is already part of a swarm. Use "orch node leave" to leave this swarm and join another one.';

/** What every node knows about its cluster. Clients expect each section, even if it is empty. */
export function clusterInfo(clusterId: string): object {
  return {
    ID: swarmClusterId(clusterId),
    Spec: {
      Name: "default",
      Labels: {},
      Orchestration: {},
      Raft: {},
      Dispatcher: {},
      CAConfig: {},
      TaskDefaults: {},
      EncryptionConfig: { AutoLockManagers: false },
    },
    TLSInfo: {},
    RootRotationInProgress: false,
  };
}

function inspect({ state }: World): object {
  const { clusterId, joinSecret } = state;
  const token = { clusterId, secret: Buffer.from(joinSecret, "base64url") };
  return {
    ...clusterInfo(clusterId),
    Version: { Index: state.membersIndex },
    DefaultAddrPool: [state.overlayRange],
    JoinTokens: { Worker: formatToken(workerTokenOf(token)), Manager: formatToken(token) },
  };
}

const VERSION: Question<number> = {
  name: "swarm-version",
  schema: z.number(),
  answer: ({ state }) => [state.membersIndex],
};

async function update(call: DockerCall): Promise<Reply> {
  const { request, body } = call;
  const version = versionOf(request, "swarm");
  if (valuesAt(body, "Name").some((name) => name !== "default"))
    throw rpcError("InvalidArgument", "modification of cluster name is not allowed");
  for (const [path, because] of Object.entries(SETTINGS)) {
    if (valuesAt(body, path).length === 0) continue;
    throw unsupported(`the swarm setting ${path.replace(".*", "")}`, because, "Leave it out.");
  }
  if (version !== (await call.askOne(VERSION))) throw outOfSequence();
  if (isSet(request, "rotateWorkerToken") || isSet(request, "rotateManagerToken"))
    await call.cluster.write(
      { kind: "join-secret-put", joinSecret: newSecret() },
      crypto.randomUUID(),
    );
  return { kind: "empty", status: 200 };
}

function refusing(path: string, error: () => OrchError): Endpoint {
  return { method: "POST", path, questions: [], run: () => Promise.reject(error()) };
}

export const SWARM_ENDPOINTS: readonly Endpoint[] = [
  inspecting("/swarm", inspect),
  { method: "POST", path: "/swarm/update", questions: [VERSION], run: update },
  {
    method: "GET",
    path: "/swarm/unlockkey",
    questions: [],
    run: () => Promise.resolve(ok({ UnlockKey: "" })),
  },
  refusing("/swarm/init", () => dockerError(503, ALREADY_MEMBER)),
  refusing("/swarm/join", () => dockerError(503, ALREADY_MEMBER)),
  refusing("/swarm/unlock", () => dockerError(409, "swarm is not locked")),
  refusing("/swarm/leave", () =>
    unsupported(
      "`docker swarm leave`",
      "this socket ends with its node",
      "Use `orch node leave`. To leave an old Swarm, use the engine's own socket.",
    ),
  ),
];
