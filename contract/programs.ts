import { z } from "zod";
import { PROGRAM_NAMES } from "../lib/programs.ts";
import type { DataOf } from "../state/schemas/data-of.ts";
import { faultSchema, shape } from "./common.ts";
import { nodeParams, WRITE_QUERY } from "./input.ts";
import { one, route } from "./route.ts";

export const programSchema = shape("NodeProgram", {
  state: z.enum(["missing", "installing", "installed", "failed"]),
  output: z.array(z.string()).describe("The last lines of an installation that runs or has failed"),
  obstacle: faultSchema.nullable().describe("Why the node cannot install or use the program"),
});
export interface ProgramView extends DataOf<typeof programSchema> {}

const PROGRAM_ROUTE = {
  path: "/v1/nodes/{id}/programs/{program}",
  params: nodeParams.extend({ program: z.enum(PROGRAM_NAMES) }),
  query: WRITE_QUERY,
  headers: ["orch-timeout"],
  answer: one(programSchema),
  faults: ["not-found", "no-manager", "unreachable"],
} as const;

export const PROGRAM_ROUTES = {
  getNodeProgram: route({
    ...PROGRAM_ROUTE,
    summary: "Asks a node whether its machine has a program that orch uses",
  }),
  installNodeProgram: route({
    ...PROGRAM_ROUTE,
    method: "POST",
    summary: "Has a node install a missing program from its distribution, and does not wait for it",
  }),
};
