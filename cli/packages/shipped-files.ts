import { existsSync, globSync, statSync } from "node:fs";
import { join, sep } from "node:path";
import { trackedFiles } from "../git.ts";

/** A glob matches no hidden file, such as the `.env` of somebody who has tried an example. */
const PATTERNS = [
  "bin/orch",
  "{CHANGELOG.md,LICENSE,README.md,THIRD-PARTY-LICENSES.txt}",
  "docs/**/*.{md,png}",
  "examples/**/*",
];
/** orch's own files have such names. Others may need a header that dpkg refuses. */
const PLAIN_NAME = /^[\w./-]{1,100}$/;

/** The files of a checkout or an installation that a package has besides its programs. */
export function shippedFiles(root: string): readonly string[] {
  const tracked = existsSync(join(root, ".git")) ? trackedFiles(root) : null;
  return globSync(PATTERNS, { cwd: root })
    .map((path) => path.replaceAll(sep, "/"))
    .filter((path) => PLAIN_NAME.test(path) && (tracked?.includes(path) ?? true))
    .filter((path) => statSync(join(root, path), { throwIfNoEntry: false })?.isFile() === true)
    .toSorted();
}
