import { pause } from "../../../io/waits.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Program } from "../../../lib/programs.ts";
import { hasProgram } from "../../features/overlay/command.ts";
import { beginInstallation, byHand, programState } from "./installation.ts";

const LOOK_MS = 500;

/** Installs the program if it is missing. Throws OrchError with the command if that fails. */
export async function ensureProgram(program: Program, signal: AbortSignal): Promise<void> {
  if (hasProgram(program)) return;
  await beginInstallation(program);
  for (;;) {
    signal.throwIfAborted();
    const { state, obstacle, output } = await programState(program);
    if (state === "installed") return;
    if (state !== "installing") {
      const message = `The installation of ${program} has failed: ${output.at(-1) ?? "no output"}`;
      throw new OrchError(obstacle ?? fault("conflict", message, byHand(program)));
    }
    await pause(LOOK_MS, signal);
  }
}
