import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { runWatchdog } from "./watchdog.ts";

/**
 * This is the program of the watchdog process. The node starts it with the folder of its drivers as
 * the last argument. The watchdog ignores the signals that end the node, because it must outlive
 * the node.
 */

const folder = process.argv.at(-1) ?? "";
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, () => undefined);
await runWatchdog(folder, (line) => {
  try {
    const text = `${new Date().toISOString()} ${line}\n`;
    appendFileSync(join(folder, "watchdog.log"), text, { mode: 0o600 });
  } catch {
    // Ignore a failed write to the log file, because the tasks must end even if the disk is full.
  }
});
