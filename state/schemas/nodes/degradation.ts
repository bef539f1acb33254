import { z } from "zod";
import { countSchema, nodeIdSchema } from "../ids.ts";

/* What is known about nodes that run, but work badly. See decision 0135. */

/** A node has at most eight subjects, and five figures of its own. */
const MAX_SYMPTOMS = 16;
export const MAX_EVIDENCE = 8;

const value = countSchema.max(1_000_000_000);

/**
 * - `stall`: the percentage of the time in which the node's process had work, but did not run.
 * - `steal`: the percentage of the processor time that the hypervisor has withheld.
 * - `memory`: the percentage of the time in which all processes waited for memory.
 * - `flush`: the milliseconds that a small write to an idle disk takes.
 * - `read-only`: 1 if a disk has stopped taking writes.
 */
export const ownSymptomKindSchema = z.enum(["stall", "steal", "memory", "flush", "read-only"]);

/**
 * - `loss`: the percentage of the packets to the peer that are lost.
 * - `delay`: the milliseconds that a round trip takes longer than usual.
 * - `outages`: how often the link has lately carried nothing for seconds.
 */
export const linkSymptomKindSchema = z.enum(["loss", "delay", "outages"]);

/** What a node reports about itself and its links. `fine`: it has tested the link in vain. */
export const symptomsSchema = z
  .array(
    z.union([
      z.object({ kind: ownSymptomKindSchema, value, forMs: countSchema }),
      z.object({ kind: linkSymptomKindSchema, value, forMs: countSchema, peer: nodeIdSchema }),
      z.object({ kind: z.literal("fine"), peer: nodeIdSchema }),
    ]),
  )
  .max(MAX_SYMPTOMS);

/** A symptom of a node, and the node that has reported it. */
export const evidenceSchema = z.object({
  kind: z.enum([...ownSymptomKindSchema.options, ...linkSymptomKindSchema.options]),
  value,
  by: nodeIdSchema,
});

export const degradationSchema = z.object({
  /**
   * - `reported`: nothing is done about it, for the reason in `restraint`.
   * - `avoided`: it gets no visitors and no new tasks that other nodes can take.
   * - `evacuated`: its tasks without data move away too.
   * - `over`: it works again. The record only counts its relapses.
   */
  phase: z.enum(["reported", "avoided", "evacuated", "over"]),
  restraint: z.enum(["setting", "no-majority", "worker"]).optional(),
  /** When it became degraded. In the phase `over`, when that ended. */
  sinceMs: countSchema,
  relapses: countSchema,
  evidence: z.array(evidenceSchema).max(MAX_EVIDENCE),
});

export const degradedPolicySchema = z.enum(["treat", "report"]);
