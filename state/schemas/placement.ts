import { z } from "zod";
import { isPlain } from "../../lib/plain.ts";
import { LABEL_KEY } from "../names.ts";
import { since } from "./levels.ts";

export const MAX_CONSTRAINTS = 100;
export const MAX_PREFERENCES = 8;
export const MAX_WEIGHT = 100;

const ATTRIBUTE = new RegExp(
  String.raw`^node\.(?:id|name|datacenter|ip|platform\.(?:os|arch)|labels\.${LABEL_KEY.source.slice(1, -1)})$`,
);

export const constraintSchema = z.strictObject({
  attribute: z
    .string()
    .regex(
      ATTRIBUTE,
      "must be node.id, node.name, node.ip, node.datacenter, node.platform.os, node.platform.arch or node.labels.<name>",
    ),
  operator: z.enum(["==", "!=", "in", "not in", "<", "<=", ">", ">="]),
  /** For `in` and `not in`, a list with commas. */
  value: z.string().min(1).max(256).refine(isPlain, "must be a single line"),
});

/** As in Swarm, `manager` means every node that may manage: a full member. */
export const roleConstraintSchema = z.strictObject({
  attribute: z.literal("node.role"),
  operator: z.literal("=="),
  value: z.enum(["manager", "worker"]),
});

const affinitySchema = constraintSchema.extend({
  weight: z.int().min(-MAX_WEIGHT).max(MAX_WEIGHT),
});

/** The fields of a service that say where its tasks should run. */
export const placementFields = {
  /** A node gets tasks of the service only if it meets all constraints. */
  constraints: z.array(constraintSchema.or(roleConstraintSchema)).max(MAX_CONSTRAINTS),
  /**
   * Whether workers get its tasks. The file says `allowed` or `denied`, and `excluded` is the
   * default. `kept` replaces that default for a service that already ran on a worker.
   * Absent, as in Swarm, only the constraints count.
   */
  workers: since(5, z.enum(["allowed", "denied", "excluded", "kept"])).optional(),
  /** The most tasks of the service that one node may have. Absent if there is no limit. */
  maxPerNode: z.int().min(1).optional(),
  /** Tasks spread evenly over the values of the first attribute, and within each over the next. */
  spread: z.array(constraintSchema.shape.attribute).min(1).max(MAX_PREFERENCES).optional(),
  /** Tasks prefer the nodes with the highest sum of the weights of the conditions that hold. */
  affinity: z.array(affinitySchema).min(1).max(MAX_CONSTRAINTS).optional(),
};
