import { z } from "zod";
import { writeSchema } from "../../../../contract/common.ts";
import { KEY_ROUTES, type KeyRotationView } from "../../../../contract/access/keys.ts";
import { nodeSchema } from "../../../../contract/nodes.ts";
import { pollUntil } from "../../../../io/waits.ts";
import type { KeyName } from "../../../features/secrets/key-rotation.ts";
import { type Call, type Cluster, type Handler, handlersOf, json } from "../../call.ts";

/** One request waits at most this long, so that its client can show the progress. */
const WAIT_MS = { sealing: 3_000, "admin-token": 20_000 } as const;
const LOOK_MS = 200;
const ASK_MS = 3_000;

const nodesSchema = z.array(nodeSchema.pick({ id: true, name: true, status: true }));

export const KEY_HANDLERS = handlersOf(KEY_ROUTES, {
  rotateSealingKey: rotates("sealing"),
  rotateAdminTokens: rotates("admin-token"),
});

/** The request itself waits, because a client with the old admin token cannot ask again. */
function rotates(key: KeyName): Handler<Call> {
  return async ({ cluster, key: idempotencyKey }) => {
    const { body, headers } = await cluster.write({ kind: "key-rotate", key }, idempotencyKey);
    const wanted = writeSchema.parse(body).version ?? 0;
    let pending: KeyRotationView["pending"] = [];
    const isSettled = async (): Promise<boolean> => {
      pending = await pendingNodes(cluster, key, wanted);
      return pending.every(({ isDown, problem }) => isDown || problem !== null);
    };
    await pollUntil(isSettled, Math.min(WAIT_MS[key], cluster.left() / 2), LOOK_MS);
    return json({ pending }, { ...headers, "idempotency-key": idempotencyKey });
  };
}

async function pendingNodes(
  cluster: Cluster,
  key: KeyName,
  wanted: number,
): Promise<KeyRotationView["pending"]> {
  const all = nodesSchema.parse((await cluster.read({ kind: "nodes" })).body);
  const nodes = all.filter(({ status }) => status !== "left");
  const up = nodes.filter(({ status }) => status !== "down");
  const held = await cluster.inspector.heldKeys(up, key, Math.min(ASK_MS, cluster.left()));
  return nodes.flatMap(({ id, name, status }) => {
    const { generation, problem } = held.get(id) ?? { generation: 0, problem: null };
    return generation >= wanted ? [] : [{ id, name, isDown: status === "down", problem }];
  });
}
