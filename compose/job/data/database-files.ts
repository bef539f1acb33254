import { posix } from "node:path";
import type { VolumeSpec } from "../../../state/spec.ts";
import { quote, valueAt } from "../../document/tree.ts";
import type { Reading } from "../../document/problem.ts";
import { type Field, warn } from "../reading.ts";

/** Neo4j's graph.db is a folder. */
const DATABASE_FILE = /(?<!\/graph)\.(?:db3?|s3db|sqlite[23]?|sqlitedb|duckdb)$/i;

/** Warns of a database that is mounted without the journal that it keeps beside its file. */
export function noteDatabaseFiles(reading: Reading, items: ReadonlyMap<VolumeSpec, Field>): void {
  for (const [mount, item] of items) {
    if (mount.kind !== "bind" || mount.readOnly || !DATABASE_FILE.test(mount.target)) continue;
    const keepsJournal = ({ kind, target }: VolumeSpec): boolean =>
      (kind === "bind" || kind === "named") &&
      (mount.target.startsWith(posix.join(target, "/")) || target === `${mount.target}-wal`);
    if (items.keys().some(keepsJournal)) continue;
    const orch = valueAt(item.tree, "x-orch");
    const journal = orch && valueAt(orch, "journal");
    if (journal?.kind === "scalar" && String(journal.value) === "false") continue;
    const file = posix.basename(mount.target);
    const message = `${quote(mount.target)} looks like a database that is mounted as one file, so an update, a move or a backup loses the writes that are still in a journal beside it`;
    const hint = `Mount a folder instead, such as \`./data:/data\`. Stop the program, put the file there, and let the program open /data/${file}. If it is a folder, or a database without a journal, such as Bolt, give the mount \`x-orch: {journal: false}\`.`;
    warn(reading, item, message, hint);
    const problem = { path: item.path, ...item.at, message, hint };
    reading.databaseFiles?.push({ target: mount.target, problem });
  }
}
