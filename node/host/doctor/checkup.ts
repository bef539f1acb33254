import { z } from "zod";
import { findingSchema } from "../../../contract/doctor.ts";
import type { MachineReport } from "./machine.ts";
import type { TcpPath } from "./paths.ts";

/** What a node has found on the way to one other member. */
export interface Path extends TcpPath {
  readonly node: string;
  /** Null if one of the two has no overlay. */
  readonly tunnel: "direct" | "relayed" | "silent" | null;
}

/** A node's answer to `orch doctor`. */
export interface Checkup extends MachineReport {
  /** The date of its machine when it got the question, and when it answered. */
  readonly startedMs: number;
  readonly endedMs: number;
  /** The UDP port of its tunnel. Null if it has no overlay. */
  readonly tunnelPort: number | null;
  readonly paths: readonly Path[];
}

const text = z.string();

export const checkupSchema: z.ZodType<Checkup> = z.object({
  findings: z.array(findingSchema),
  barriers: z.array(
    z.object({
      protocol: z.enum(["tcp", "udp"]),
      firewall: text,
      isSure: z.boolean(),
      fix: text,
      hint: text,
    }),
  ),
  isSynchronized: z.boolean().nullable(),
  startedMs: z.number(),
  endedMs: z.number(),
  tunnelPort: z.int().nullable(),
  paths: z.array(
    z.object({
      node: text,
      address: text,
      failure: text.nullable(),
      mayBeBehindNat: z.boolean(),
      narrow: z.object({ mtu: z.int(), device: text }).nullable(),
      tunnel: z.enum(["direct", "relayed", "silent"]).nullable(),
    }),
  ),
});
