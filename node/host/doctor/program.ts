import { type Command, Option } from "commander";
import type { DoctorView } from "../../../contract/doctor.ts";
import { askNode } from "../../machine/readiness.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { findingLines, printReport } from "../../../runtime/local/doctor-report.ts";

/* What the node's program does for `orch doctor`, `orch node init` and `orch node join`. */

/** The quick checks end after a second. */
const QUICK_MS = 2_000;
const MAX_TIMEOUT_MS = 600_000;

interface Flags {
  readonly json?: true;
  readonly quiet?: true;
  readonly timeoutMs: number;
}

/** `command` already has the flags of a node's settings. The CLI passes the others. */
export function asDoctor(command: Command, settingsOf: () => NodeSettings): void {
  command
    .option("--json")
    .option("--quiet")
    .addOption(new Option("--timeout-ms <MS>").argParser(Number).default(30_000))
    .action(async (flags: Flags) => {
      const { examine } = await import("./examine.ts");
      const timeoutMs = Math.min(Math.ceil(flags.timeoutMs), MAX_TIMEOUT_MS);
      printReport(await examine(settingsOf(), timeoutMs), flags);
      // A check that hangs must not keep the command from ending.
      process.stdout.write("", () => process.exit());
    });
}

/** Shows the problems that a node which has just become ready finds on its machine. */
export async function tellProblems(dataDir: string, show: (line: string) => void): Promise<void> {
  const view = await askNode<DoctorView>(dataDir, "/v1/doctor?quick=true", QUICK_MS);
  const problems = view?.findings?.filter(({ severity }) => severity === "problem") ?? [];
  for (const line of problems.flatMap((finding) => findingLines(finding))) show(line);
  if (problems.length > 0)
    show("The node runs anyway. `orch doctor` checks again, and checks more.");
}
