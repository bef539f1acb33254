import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fault, messageOf, OrchError } from "../lib/errors.ts";

const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/** Calls `use` with a new folder, which may get large. Even Ctrl-C does not leave it behind. */
export async function withTemporaryFolder<T>(use: (folder: string) => Promise<T>): Promise<T> {
  const folder = newFolder();
  const remove = (): void => {
    for (const signal of SIGNALS) process.off(signal, interrupt);
    process.off("exit", remove);
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  };
  const interrupt = (signal: NodeJS.Signals): void => {
    remove();
    if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
  };
  for (const signal of SIGNALS) process.on(signal, interrupt);
  process.on("exit", remove);
  try {
    return await use(folder);
  } finally {
    remove();
  }
}

function newFolder(): string {
  try {
    return mkdtempSync(join(tmpdir(), "orch-"));
  } catch (error) {
    const message = `Cannot create a temporary folder: ${messageOf(error)}`;
    throw new OrchError(fault("data-unwritable", message, "Set TMPDIR to another folder."), error);
  }
}
