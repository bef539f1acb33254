import { basename, dirname, relative, resolve } from "node:path";
import { parseDocument } from "yaml";
import type { ComposeFilesView } from "../../../contract/jobs/take-over.ts";
import { orNull } from "../../../lib/errors.ts";
import { readSmallFile } from "../../../runtime/docker/data/compose-settings.ts";
import type { Observation } from "../../../state/take-over/differences.ts";

const MAX_FILES = 200;
/** Under these keys, a Compose file names the other files that reading it needs. */
const FILE_KEYS: ReadonlySet<string> = new Set(["env_file", "label_file", "include", "file"]);

/** Reads the files that Compose's labels name, and those in the project's folder that they need. */
export async function readComposeFiles({
  folder,
  composeFiles,
  envFiles,
}: Observation["source"]): Promise<Omit<ComposeFilesView, "nodeName">> {
  const isInside = (path: string): boolean => !relative(folder, path).startsWith("../");
  const nameOf = (path: string): string =>
    isInside(path) ? relative(folder, path) : basename(path);
  const paths = new Set([...composeFiles, ...envFiles, resolve(folder, ".env")]);
  const files: ComposeFilesView["files"][number][] = [];
  // The loop also visits the paths that it adds.
  for (const path of paths) {
    const bytes = files.length < MAX_FILES ? await readSmallFile(path) : null;
    if (bytes === null) continue;
    files.push({ path: nameOf(path), data: bytes.toString("base64") });
    const isMain = composeFiles.includes(path);
    if (!isMain && !/\.ya?ml$/u.test(path)) continue;
    const tree = orNull((): unknown => parseDocument(bytes.toString()).toJS());
    for (const named of [".env", ...namedFiles(tree, false)]) {
      const found = resolve(isMain ? folder : dirname(path), named);
      if (isInside(found)) paths.add(found);
    }
  }
  return { composeFiles: composeFiles.map(nameOf), envFiles: envFiles.map(nameOf), files };
}

function namedFiles(tree: unknown, isPath: boolean, depth = 0): readonly string[] {
  if (typeof tree === "string") return isPath ? [tree] : [];
  // An alias can make a cycle.
  if (typeof tree !== "object" || tree === null || depth > 8) return [];
  return Object.entries(tree).flatMap(([key, inner]) =>
    namedFiles(inner, isPath || FILE_KEYS.has(key), depth + 1),
  );
}
