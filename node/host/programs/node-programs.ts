import { z } from "zod";
import { programSchema } from "../../../contract/programs.ts";
import { LEVEL_5_PROGRAMS, PROGRAM_NAMES } from "../../../lib/programs.ts";
import type { Inspector } from "../../api/backend.ts";
import type { Peers } from "../../network/peers/peers.ts";
import { beginInstallation, programState } from "./installation.ts";
import { since } from "../../../state/schemas/levels.ts";

/** It names no package and no command. */
export const PROGRAM = {
  schema: z.object({
    kind: z.literal("program"),
    program: z
      .enum(PROGRAM_NAMES)
      .exclude([...LEVEL_5_PROGRAMS])
      .or(since(5, z.enum(LEVEL_5_PROGRAMS))),
    install: z.boolean(),
  }),
  answer: programSchema,
} as const;

export function nodePrograms(peers: Peers): Inspector["askProgram"] {
  const asker = peers.question(PROGRAM, async ({ program, install }) => {
    if (install) await beginInstallation(program);
    return programState(program);
  });
  return (node, asked, leftMs) =>
    asker.one(node, { kind: "program", ...asked }, AbortSignal.timeout(leftMs));
}
