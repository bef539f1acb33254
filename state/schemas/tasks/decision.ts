import { z } from "zod";
import { countSchema } from "../ids.ts";

/** How a node won against the others. It has pairs instead of objects, because each task has it. */
export const decisionSchema = z.object({
  nodes: countSchema,
  fitting: countSchema,
  /** The first few rules that excluded nodes, each with the number of these nodes. */
  excluded: z.array(z.tuple([z.string(), countSchema])),
  /** The terms of the score in their order. A spread preference has the name of its attribute. */
  terms: z.array(z.string()),
  /** The names of the chosen node and of the best others, each with a figure for each term. */
  best: z.array(z.tuple([z.string(), z.array(z.int())])),
  /** How many nodes had a better score but were avoided. Absent if there were none. */
  avoided: countSchema.optional(),
});

/**
 * What tied a task to its node, so that no nodes were compared: its data, its primary, a network on
 * one node, an earlier task of its slot, that it belongs to a global service, or the other data of
 * its job.
 */
export const tieSchema = z.enum(["data", "primary", "network", "earlier", "global", "together"]);

export const decisionOrTieSchema = z.union([tieSchema, decisionSchema]);
