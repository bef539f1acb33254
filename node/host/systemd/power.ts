import { mkdir, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { outputOf, runProgram } from "../../../io/programs.ts";
import { messageOf } from "../../../lib/errors.ts";
import { isRoot } from "../../machine/settings/flags.ts";
import { hasSystemd, isUnderAnyUnit, isUnderOwnUnit, systemctl } from "./systemd.ts";
import { UNIT_NAME } from "./unit.ts";

const ASK_MS = 5_000;
/** The time that systemd gives a unit to stop, unless a distribution or a person has changed it. */
const USUAL_STOP = { ms: 90_000, shown: "1min 30s" } as const;
/** The reboot removes this file. It sorts first, so that a person's own drop-in wins. */
const STOP_DROP_IN = `/run/systemd/system/${UNIT_NAME}.d/00-orch-shutdown.conf`;

/** Whether systemd stops this node because its machine shuts down. It sends the usual signal. */
export async function isMachineShuttingDown(): Promise<boolean> {
  if (!hasSystemd() || !isUnderAnyUnit()) return false;
  const { stdout } = await runProgram("systemctl", ["is-system-running"], { limitMs: ASK_MS });
  return stdout.trim() === "stopping";
}

/**
 * Makes systemd wait this long for the node during a shutdown. A longer limit in the unit itself
 * would also delay the restart of a node that hangs. Throws if systemd refuses.
 */
export async function askForStopTime(neededMs: number): Promise<void> {
  if (!canReboot()) return;
  const shown = await systemctl("show", "--property=TimeoutStopUSec", "--value");
  if (neededMs <= USUAL_STOP.ms && shown.trim() === USUAL_STOP.shown) return;
  await mkdir(dirname(STOP_DROP_IN), { recursive: true });
  await writeFile(STOP_DROP_IN, `[Service]\nTimeoutStopSec=${neededMs + ASK_MS}ms\n`);
  await systemctl("daemon-reload");
}

/** Whether this node may reboot its machine, and will then start again. */
export function canReboot(): boolean {
  // A program that the node has started inherits the unit's variable, but has another parent.
  return hasSystemd() && isUnderOwnUnit() && process.ppid === 1 && isRoot();
}

/** Begins an orderly reboot, as `reboot` does. Never throws: the manager notices a failure. */
export async function rebootMachine(log: (line: string) => void): Promise<void> {
  if (!canReboot()) return;
  log("The cluster has told this node to reboot its machine");
  await outputOf("systemctl", ["reboot"]).catch((error: unknown) =>
    log(`The machine does not reboot: ${messageOf(error)}`),
  );
}
