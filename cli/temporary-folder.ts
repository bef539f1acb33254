import { lstatSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fault, messageOf, OrchError } from "../lib/errors.ts";
import { withCleanup } from "./cleanup.ts";

const PREFIX = "orch-sending-";
/** No command needs its folder for this long, so an older one is from a killed command. */
const LEFT_MS = 24 * 3_600_000;

/** Calls `use` with a new folder, which may get large. Even Ctrl-C does not leave it behind. */
export async function withTemporaryFolder<T>(use: (folder: string) => Promise<T>): Promise<T> {
  const folder = newFolder();
  const remove = (): void => rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  return withCleanup(remove, () => use(folder));
}

function newFolder(): string {
  try {
    const folder = mkdtempSync(join(tmpdir(), PREFIX));
    const own = lstatSync(folder);
    for (const name of readdirSync(tmpdir()).filter((each) => each.startsWith(PREFIX))) {
      const path = join(tmpdir(), name);
      const other = lstatSync(path, { throwIfNoEntry: false });
      if (other?.uid === own.uid && own.mtimeMs - other.mtimeMs > LEFT_MS)
        rmSync(path, { recursive: true, force: true });
    }
    return folder;
  } catch (error) {
    const message = `Cannot create a temporary folder: ${messageOf(error)}`;
    throw new OrchError(fault("data-unwritable", message, "Set TMPDIR to another folder."), error);
  }
}
