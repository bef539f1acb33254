import { ask } from "../../../runtime/local/prompt.ts";
import { isLoginName, isReservedName } from "../../../state/names.ts";
import { readContent } from "../../submit/content.ts";
import type { CommandContext } from "../../context.ts";
import { note, print, printJson } from "../../output/output.ts";
import { requireName } from "../../target.ts";
import { printConfigs } from "../../output/views.ts";
import { type ConfigSetFlags, readVersion } from "./config.ts";

/**
 * `orch secret set NAME [FILE|-]`. The content is never an argument, because other users of the
 * machine can read arguments.
 */
export async function secretSet(
  { client, json, quiet }: CommandContext,
  name: string,
  file: string,
  flags: ConfigSetFlags,
): Promise<void> {
  requireName("secret", name);
  const ifVersion = flags.ifVersion === undefined ? null : readVersion(flags.ifVersion);
  const isTyped = file === "-" && process.stdin.isTTY;
  const bytes = isTyped
    ? new TextEncoder().encode(await ask(`Content of secret ${name} (not shown): `, "hidden"))
    : await readContent("secret", name, file);
  const written = await client.writeBytes("/v1/secrets/{name}", { name, body: bytes }, ifVersion);
  if (json) return printJson(written);
  if (quiet) return print(name);
  note(`Secret ${name} was set to version ${written.version ?? "-"}.`);
}

/** `orch secret ls` */
export async function secretLs({ client, json, quiet }: CommandContext): Promise<void> {
  const all = await client.get("/v1/secrets");
  const secrets = all.filter(({ name }) => !isReservedName(name) || isLoginName(name));
  if (json) return printJson(secrets);
  if (!quiet) return printConfigs(secrets, client.dateMs);
  for (const secret of secrets) print(secret.name);
}

/** `orch secret rm NAME` */
export async function secretRm(
  { client, json, quiet }: CommandContext,
  name: string,
): Promise<void> {
  const written = await client.remove("/v1/secrets/{name}", { name });
  if (json) return printJson(written);
  if (quiet) return print(name);
  note(`Secret ${name} was removed.`);
}
