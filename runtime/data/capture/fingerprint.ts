import { createHash } from "node:crypto";
import { lstatSync, opendirSync } from "node:fs";
import { join } from "node:path";
import { orNull } from "../../../lib/errors.ts";

/** Up to here, a walk in this process takes less time than starting the programs of a listing. */
const MAX_ENTRIES = 2_000;

/**
 * Returns a hash of the name, inode and ctime of each entry of a small tree. Null if the tree is
 * large, cannot be read, or has an entry that has changed after `untilMs`.
 */
export function fingerprintOf(root: string, untilMs = Infinity): string | null {
  return orNull(() => {
    const [hash, paths] = [createHash("sha256"), [root]];
    // The loop also visits the paths that it adds.
    for (const path of paths) {
      const stats = lstatSync(path, { bigint: true });
      if (stats.ctimeMs > untilMs) return null;
      hash.update(`${stats.ino} ${stats.ctimeNs} ${path}\0`);
      if (!stats.isDirectory()) continue;
      using folder = opendirSync(path);
      for (let entry = folder.readSync(); entry !== null; entry = folder.readSync())
        if (paths.push(join(path, entry.name)) > MAX_ENTRIES) return null;
    }
    return hash.digest("hex");
  });
}
