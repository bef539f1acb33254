import { z } from "zod";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { shape } from "../common.ts";
import { EMPTY_BODY } from "../input.ts";
import { one, write } from "../route.ts";

export const keyRotationSchema = shape("KeyRotation", {
  pending: z
    .array(
      z.object({
        id: z.string(),
        name: z.string(),
        isDown: z.boolean().describe("If so, the node catches up when it returns"),
        problem: z.string().nullable().describe("Why the node does not get further"),
      }),
    )
    .describe(
      "The nodes that may still have the old key. To wait longer, repeat the request with the same Idempotency-Key",
    ),
});
export interface KeyRotationView extends DataOf<typeof keyRotationSchema> {}

const rotation = { method: "POST", body: EMPTY_BODY, answer: one(keyRotationSchema) } as const;

export const KEY_ROUTES = {
  rotateSealingKey: write({
    ...rotation,
    path: "/v1/keys/sealing/rotate",
    summary: "Seals all secrets with a new key, deletes the old one, and waits a while for that",
    faults: ["conflict"],
  }),
  rotateAdminTokens: write({
    ...rotation,
    path: "/v1/keys/admin-token/rotate",
    summary: "Has each node replace its admin token, and waits a while for that",
  }),
};
