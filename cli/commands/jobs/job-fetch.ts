import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fault, OrchError } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import type { CommandContext } from "../../context.ts";
import { note, print, printJson } from "../../output/output.ts";
import { requireName } from "../../target.ts";

/** `orch run` finds these files by itself. */
const USUAL_FILE = /^(?:docker-)?compose(?:\.override)?\.ya?ml$/u;

/** `orch job fetch PROJECT` */
export async function jobFetch(
  { client, json, quiet }: CommandContext,
  name: string,
  { from }: { readonly from?: string },
): Promise<void> {
  requireName("job", name);
  const { nodeName, composeFiles, envFiles, files } = await client.get(
    "/v1/compose-projects/{name}/files",
    { name, node: from },
  );
  const paths = files.map(({ path }) => join(name, path));
  const taken = paths.filter((path) => !path.startsWith(`${name}/`) || existsSync(path));
  if (taken.length > 0) {
    const message = `Nothing was fetched, because that would replace ${listInWords(taken)}`;
    throw new OrchError(fault("conflict", message, "Repeat the command in an empty folder."));
  }
  for (const { path, data } of files) {
    mkdirSync(dirname(join(name, path)), { recursive: true });
    writeFileSync(join(name, path), Buffer.from(data, "base64"), { mode: 0o600 });
  }
  if (json) return printJson(paths);
  if (quiet) return print(name);
  const flags = [
    ...(composeFiles.every((path) => USUAL_FILE.test(path)) ? [] : composeFiles).map(
      (path) => ` -f ${path}`,
    ),
    ...(envFiles.join() === ".env" ? [] : envFiles).map((path) => ` --env-file ${path}`),
    from === undefined ? "" : ` --from ${from}`,
  ];
  note(`Fetched ${listInWords(paths)} from ${nodeName}.`);
  note(`If a service has a \`build\`, copy its sources from ${nodeName} too.`);
  note(`Go on in that folder with \`orch plan --take-over${flags.join("")}\`.`);
}
