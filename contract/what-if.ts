import { z } from "zod";
import type { DataOf } from "../state/schemas/data-of.ts";
import { count, shape, time } from "./common.ts";
import { NAME_SCHEMA, WRITE_QUERY } from "./input.ts";
import { reasonSchema } from "./reason.ts";
import { one, read } from "./route.ts";

const editSchema = z.object({
  job: z.string(),
  kind: z.enum(["service", "volume", "mount"]).describe("`volume`: at the top of the file"),
  name: z.string().describe("Of the volume, or else of the service"),
  target: z.string().nullable().describe("Of the mount"),
  line: z.string().describe("In YAML. Its keys are added to those that are there, or replace them"),
});
export interface Edit extends DataOf<typeof editSchema> {}

const preventionSchema = z.object({
  purpose: z.string(),
  edits: z.array(editSchema).describe("All of them are needed, and then `orch run`"),
  arguments: z
    .array(z.string())
    .nullable()
    .describe("Of an orch command that is needed. The user fills in the words in capitals"),
});
export interface Prevention extends DataOf<typeof preventionSchema> {}

const consequenceSchema = z.object({
  code: z
    .enum([
      "quorum-lost",
      "ingress-lost",
      "service-stops",
      "data-lost",
      "undecided",
      "service-recovers",
      "service-fails-over",
      "service-pauses",
      "writes-lost",
      "replicas-missing",
      "work-stops",
      "preempted",
      "address-lost",
      "port-closed",
      "unused-data-lost",
    ])
    .describe("docs/reference/conditions.md explains them. Releases add codes"),
  severity: z.enum(["critical", "warning"]),
  summary: z.string(),
  cause: z.string(),
  services: z.array(z.string()).describe("As <job>.<service>"),
  dependents: z.array(z.string()).describe("The other services that need them, by `depends_on`"),
  waitMs: count.nullable().describe("How long the cluster waits before it starts them elsewhere"),
  reason: reasonSchema.nullable().describe("Why the scheduler would not place their tasks"),
  data: z
    .object({
      name: z.string(),
      slot: count,
      bytes: count.nullable().describe("The size of all of it; null if it is not known yet"),
      savedAt: time.nullable().describe("The moment of its newest copy or backup elsewhere"),
    })
    .nullable(),
  prevention: preventionSchema.nullable(),
});
export interface Consequence extends DataOf<typeof consequenceSchema> {}

export const nodeLossSchema = z.object({
  node: z.string(),
  name: z.string(),
  findings: z.array(consequenceSchema).describe("The worst first"),
  continuing: z.array(z.string()).describe("The services that lose a task, while others serve"),
});
export interface NodeLossView extends DataOf<typeof nodeLossSchema> {}

const snippetSchema = z.object({
  job: z.string(),
  text: z.string().describe("A Compose file with all edits of the job, to merge into its files"),
  prices: z.array(z.string()).describe("What its keys cost"),
});
export interface Snippet extends DataOf<typeof snippetSchema> {}

const whatIfSchema = shape("WhatIf", {
  isSafe: z.boolean().describe("Whether all nodes were judged, and no finding is critical"),
  nodes: z.array(nodeLossSchema).describe("Nodes that are down already are left out"),
  unjudged: z.array(z.string()).describe("The names of the nodes for which no time was left"),
  snippets: z
    .array(snippetSchema)
    .describe("A job whose mounts change needs a token that may deploy"),
});
export interface WhatIfView extends DataOf<typeof whatIfSchema> {}

export const WHAT_IF_ROUTES = {
  getWhatIf: read({
    path: "/v1/what-if",
    summary: "Says for each node what would stop or be lost if it died now; changes nothing",
    query: WRITE_QUERY.extend({ node: NAME_SCHEMA.optional() }),
    answer: one(whatIfSchema),
    faults: ["not-found", "conflict", "no-manager", "unreachable"],
  }),
};
