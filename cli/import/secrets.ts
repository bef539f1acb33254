import { existsSync } from "node:fs";
import { join } from "node:path";
import { fault, OrchError } from "../../lib/errors.ts";
import { listInWords } from "../../lib/words.ts";
import { ask } from "../../runtime/local/prompt.ts";
import { readContent } from "../submit/content.ts";

/** Reads each secret from the file of its name in `folder`, or asks for it. Throws OrchError. */
export async function collectSecrets(
  names: readonly string[],
  folder: string | undefined,
): Promise<ReadonlyMap<string, Uint8Array>> {
  const missing = names.filter((name) => folder === undefined || !existsSync(join(folder, name)));
  if (missing.length > 0 && !process.stdin.isTTY) throw lacking(missing);
  const contents = new Map<string, Uint8Array>();
  for (const name of names) {
    const content = await (missing.includes(name)
      ? askFor(name)
      : readContent("secret", name, join(folder ?? "", name)));
    if (content.length === 0) throw lacking([name]);
    contents.set(name, content);
  }
  return contents;
}

async function askFor(name: string): Promise<Uint8Array> {
  const typed = await ask(`Content of the secret ${name} (or Enter, to name a file): `, "hidden");
  const file = typed === "" ? await ask("File: ", "shown") : "";
  return file === "" ? Buffer.from(typed) : readContent("secret", name, file);
}

function lacking(secrets: readonly string[]): OrchError {
  return new OrchError(
    fault(
      "invalid",
      `Nothing was moved, because the content of these secrets is missing: ${listInWords(secrets)}`,
      "Swarm does not give out secrets. Put each into a file with its name, and add --secrets FOLDER. Running containers have them in /run/secrets.",
      { secrets },
    ),
  );
}
