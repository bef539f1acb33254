import type { Project } from "../document/load.ts";
import type { Reading } from "../document/problem.ts";
import { quote, textAt, valueAt } from "../document/tree.ts";
import { valueOf } from "../document/variables.ts";
import { type Field, listItems, MAX_ITEMS, readSection, readWord, warn } from "../job/reading.ts";
import type { Build } from "./build.ts";

const UNUSED = ["uid", "gid", "mode"];
const SECRET = { supported: ["source", "target", ...UNUSED], refused: {} };

/** Reads `build.secrets`. The builder reads the files itself, and gets the values as variables. */
export function readSecrets(
  reading: Reading,
  field: Field,
  { secrets, variables }: Project,
): Pick<Build, "flags" | "environment" | "missingSecret"> {
  const flags: string[] = [];
  const environment: Record<string, string> = {};
  let missingSecret: string | null = null;
  for (const [index, item] of listItems(reading, field, MAX_ITEMS).entries()) {
    const { name, id } = readGrant(reading, item);
    const secret = secrets && valueAt(secrets, name);
    const [file, variable] = [
      secret && textAt(secret, "file"),
      secret && textAt(secret, "environment"),
    ];
    const value = variable === null ? null : valueOf(variables, variable);
    if (file !== null) flags.push(secretFlag(id, `src=${file}`));
    else if (value !== null) {
      environment[`ORCH_BUILD_SECRET_${index}`] = value;
      flags.push(secretFlag(id, `env=ORCH_BUILD_SECRET_${index}`));
    } else if (variable === null)
      missingSecret ??= `the secret ${quote(name)} has no file or variable`;
    else missingSecret ??= `the variable ${variable} for the secret ${quote(name)} is not set`;
  }
  return { flags, environment, missingSecret };
}

/** Returns the name of a secret in the file, and its id in the Dockerfile. */
function readGrant(reading: Reading, item: Field): { readonly name: string; readonly id: string } {
  const fields =
    item.tree.kind === "map" ? readSection(reading, item, SECRET) : new Map([["source", item]]);
  for (const [key, field] of fields)
    if (UNUSED.includes(key))
      warn(
        reading,
        field,
        `${key} is ignored`,
        "Set it in the Dockerfile, in `RUN --mount=type=secret`.",
      );
  const [name, id] = [fields.get("source"), fields.get("target")].map(
    (each) => each && readWord(reading, each),
  );
  return { name: name ?? "", id: id ?? name ?? "" };
}

/** Docker reads this flag as a line of CSV, so a path with a comma needs quotes. */
function secretFlag(id: string, source: string): string {
  const cells = [`id=${id}`, source].map((cell) => `"${cell.replaceAll('"', '""')}"`);
  return `--secret=${cells.join(",")}`;
}
