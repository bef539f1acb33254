import { decodeText } from "../../../lib/typed-text.ts";
import { passwordIn } from "../../password.ts";
import type { OrchError } from "../../../lib/errors.ts";
import { formatAge } from "../../duration.ts";
import { ask } from "../../../runtime/local/prompt.ts";
import { type Login, registryHost } from "../../../state/services/image.ts";
import { LOGIN_PREFIX, REGISTRY_HOST } from "../../../state/names.ts";
import { readContent } from "../../submit/content.ts";
import type { CommandContext } from "../../context.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";
import { usageError } from "../../errors.ts";

export interface LoginFlags {
  readonly username?: string;
  readonly passwordStdin?: boolean;
  readonly helper?: string;
}

/**
 * `orch registry login HOST`. The password is never an argument, because other users of the machine
 * can read arguments.
 */
export async function registryLogin(
  { client, json, quiet }: CommandContext,
  text: string,
  flags: LoginFlags,
): Promise<void> {
  const host = hostOf(text);
  const login = await loginOf(host, flags);
  const written = await client.write("PUT /v1/registries/{host}", { host, body: login });
  if (json) return printJson(written);
  if (quiet) return print(host);
  if (written.unchecked === null) note(`${host} accepts the login. All nodes use it from now on.`);
  else note(`The login for ${host} was stored, but could not be checked: ${written.unchecked}`);
}

async function loginOf(host: string, flags: LoginFlags): Promise<Login> {
  const { helper, passwordStdin = false } = flags;
  if (helper !== undefined) {
    if (flags.username !== undefined || passwordStdin)
      throw usage("A login with --helper has no user name and no password");
    return { kind: "helper", helper: helper.replace(/^docker-credential-/, "") };
  }
  const isTyped = process.stdin.isTTY && !passwordStdin;
  const username = flags.username ?? (isTyped ? await ask("User name: ", "shown") : "");
  if (username === "") throw usage("The user name is missing");
  const password = isTyped
    ? await ask("Password (not shown): ", "hidden")
    : passwordIn(decodeText(await readContent("secret", LOGIN_PREFIX + host, "-")), "-");
  if (password === "") throw usage("The password is empty");
  return { kind: "password", username, password };
}

/** `orch registry logout HOST` */
export async function registryLogout(
  { client, json, quiet }: CommandContext,
  text: string,
): Promise<void> {
  const host = hostOf(text);
  const written = await client.remove("/v1/registries/{host}", { host });
  if (json) return printJson(written);
  if (quiet) return print(host);
  note(`The login for ${host} was removed.`);
}

/** `orch registry ls` */
export async function registryLs({ client, json, quiet }: CommandContext): Promise<void> {
  const logins = await client.get("/v1/registries");
  if (json) return printJson(logins);
  const rows = logins.map(({ name, updatedAt }) => [
    name,
    formatAge(client.dateMs - Date.parse(updatedAt)),
  ]);
  if (!quiet) return printTable(["REGISTRY", "UPDATED"], rows);
  for (const { name } of logins) print(name);
}

function hostOf(text: string): string {
  const host = registryHost(text);
  // The message does not repeat the text, because a URL may contain a password.
  if (!REGISTRY_HOST.test(host))
    throw usage("The registry must be a host, such as ghcr.io or registry:5000");
  return host;
}

function usage(message: string): OrchError {
  const hint =
    "Examples: `orch registry login ghcr.io -u NAME < token.txt`, `orch registry login gcr.io --helper gcloud`.";
  return usageError(message, hint);
}
