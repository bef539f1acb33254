import type { Problem } from "../../compose/document/problem.ts";
import { problemText } from "../boundary.ts";

/**
 * Prints equal warnings once, with all their places. `file` is the name for a warning that does
 * not name its file.
 */
export function warningLines(warnings: readonly Problem[], file: string): readonly string[] {
  const groups = Map.groupBy(warnings, ({ message, hint }) => JSON.stringify([message, hint]));
  return [...groups.values()].flatMap((equal) => {
    const [, ...others] = new Set(equal.map((each) => placeOf(each, file)));
    const first = `Warning: ${problemText({ ...equal[0] }, file)}`;
    return others.length === 0 ? [first] : [first, `  Also at ${others.join(", ")}`];
  });
}

function placeOf({ file, line, path }: Problem, usualFile: string): string {
  return line > 0 ? `${file || usualFile}:${line}${path && ` (${path})`}` : path || usualFile;
}
