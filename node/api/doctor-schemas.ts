import { z } from "zod";
import type { DoctorView, FindingView } from "../core/views/doctor-types.ts";

/** What a machine finds out about itself. It does not know the name of its node. */
export type Finding = Omit<FindingView, "node">;

const text = z.string();

const finding = z.object({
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
  severity: z.enum(["problem", "note"]),
  message: text,
  fix: text.nullable().describe("A shell command for root on that node's machine"),
  hint: text,
});

export const findingSchema: z.ZodType<Finding> = finding;

export const doctorSchema: z.ZodType<DoctorView> = z.object({
  ok: z.boolean().describe("False if a finding is a problem"),
  scope: z.enum(["machine", "cluster"]),
  checked: z.array(text).describe("The names of the nodes whose machines have run the checks"),
  findings: z
    .array(finding.extend({ node: text.describe("The name of the node") }))
    .describe("Problems come first"),
});
