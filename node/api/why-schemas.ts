import { z } from "zod";
import type { WhyNotView, WhyView } from "../core/views/why-types.ts";

const count = z.int().min(0);
const scores = z.array(
  z.object({
    nodeName: z.string(),
    terms: z
      .array(z.object({ term: z.string(), value: z.int() }))
      .describe("The first term in which two nodes differ decides between them"),
  }),
);
const about = { task: z.string(), slot: z.string(), message: z.string() };

export const WHY_SHAPES: {
  readonly Why: z.ZodType<WhyView>;
  readonly WhyNot: z.ZodType<WhyNotView>;
} = {
  Why: z.object({
    ...about,
    nodeName: z.string().nullable().describe("Null: the task has no node"),
    considered: z
      .object({ nodes: count, fitting: count })
      .nullable()
      .describe("Null: no nodes were compared"),
    excluded: z
      .array(z.object({ rule: z.string(), nodes: count }))
      .describe("Each node counts only for the first rule that excludes it"),
    scores: scores.describe("The chosen node, and then the best others"),
  }),
  WhyNot: z.object({
    ...about,
    nodeName: z.string(),
    verdict: z.enum(["placed", "excluded", "avoided", "outscored", "possible"]),
    causes: z.array(z.string()).describe("Everything that keeps the task from the node now"),
    scores: scores.describe("If the node is outscored: the better node, and then this one"),
  }),
};
