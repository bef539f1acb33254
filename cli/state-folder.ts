import { homedir } from "node:os";
import { isAbsolute, join } from "node:path";

/** Where commands keep what they remember on this machine. The folder may not exist yet. */
export function stateFolder(): string {
  const base = process.env["XDG_STATE_HOME"] ?? "";
  return join(isAbsolute(base) ? base : join(homedir(), ".local/state"), "orch");
}
