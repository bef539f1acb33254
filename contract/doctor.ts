import { z } from "zod";
import type { DataOf } from "../state/schemas/data.ts";

const text = z.string();

/** What a machine finds out about itself. It does not know the name of its node. */
export const findingSchema = z.object({
  check: z.enum([
    "node",
    "engine",
    "tools",
    "kernel",
    "firewall",
    "ports",
    "mtu",
    "range",
    "clock",
    "disk",
    "boot",
  ]),
  severity: z.enum(["problem", "note"]).describe("A note does not count as a failure"),
  message: text,
  fix: text
    .nullable()
    .describe("A shell command for root on that node's machine; null if none can mend it"),
  hint: text,
});
export interface Finding extends DataOf<typeof findingSchema> {}
export type CheckName = Finding["check"];

export const doctorSchema = z.object({
  ok: z.boolean().describe("False if a finding is a problem"),
  scope: z.enum(["machine", "cluster"]),
  checked: z.array(text).describe("The names of the nodes whose machines have run the checks"),
  findings: z
    .array(findingSchema.extend({ node: text.describe("The name of the node") }))
    .describe("Problems come first"),
});
export interface DoctorView extends DataOf<typeof doctorSchema> {}
export type FindingView = DoctorView["findings"][number];
