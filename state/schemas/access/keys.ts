import { z } from "zod";
import { countSchema } from "../ids.ts";

/** The start of every value that one key has sealed. See runtime/local/sealing.ts. */
const keyIdSchema = z.string();

/** How far the cluster is with replacing its keys. It holds no key (decision 0123). */
export const keysSchema = z.object({
  sealing: z.object({
    /** The generation that users have asked for. Each request raises it. */
    wanted: countSchema,
    /** The generation of the key that seals new values. The first key has 0. */
    generation: countSchema,
    /** Null if the key is the one with which the cluster was founded or recovered. */
    id: keyIdSchema.nullable(),
    /** The key before it, as long as values may be sealed with that one. */
    former: z.object({ id: keyIdSchema, generation: countSchema }).nullable(),
  }),
  /** The nodes that had joined by `atMs` must replace their admin tokens. */
  adminToken: z.object({ generation: countSchema, atMs: countSchema }),
});

/** What a session tells each node about its keys. */
export const keyOrdersSchema = z.object({
  /** No value is sealed with a key of a lower generation. */
  sealing: countSchema,
  adminToken: countSchema,
  /** Whether the node joined after that generation was asked for, so that its token may stay. */
  isNewcomer: z.boolean(),
});

/** The `version` of the outcome is the generation to wait for. */
export const keyRotateSchema = z.object({
  kind: z.literal("key-rotate"),
  key: z.enum(["sealing", "admin-token"]),
});

export const sealingStepSchema = z.object({
  kind: z.literal("sealing-step"),
  /** The key that seals new values after this step. */
  id: keyIdSchema,
  step: z.discriminatedUnion("kind", [
    /** No node stores this entry before it has the key on its disk. */
    z.object({ kind: z.literal("switch"), generation: countSchema, formerId: keyIdSchema }),
    z.object({
      kind: z.literal("reseal"),
      /** `key` is a `configKey`. */
      values: z.array(z.object({ key: z.string(), version: countSchema, data: z.string() })),
    }),
    z.object({ kind: z.literal("end") }),
  ]),
});
