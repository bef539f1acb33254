import { createHash, randomBytes } from "node:crypto";
import type { ApiTokenView } from "../../../contract/access/tokens.ts";
import { formatApiToken } from "../../../io/api-token.ts";
import { shortDuration } from "../../../lib/duration.ts";
import { faultOf, OrchError } from "../../../lib/errors.ts";
import {
  JOB_PATTERN,
  JOB_PATTERN_RULE,
  MAX_TOKEN_LIFETIME_MS,
  NAME,
  NAME_RULE,
} from "../../../state/names.ts";
import type { CommandContext } from "../../context.ts";
import { formatAge, parseFlagDurationMs } from "../../duration.ts";
import { usageError } from "../../errors.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";

export interface CreateFlags {
  readonly role: ApiTokenView["role"];
  readonly job?: readonly string[];
  readonly allow?: readonly string[];
  readonly expires?: string;
}

/** `orch token create NAME`. The secret is made here, so no node learns it before it is used. */
export async function tokenCreate(
  { client, json, quiet }: CommandContext,
  name: string,
  { role, job: jobs = [], allow: grants = [], expires }: CreateFlags,
): Promise<void> {
  if (!NAME.test(name)) throw usageError(`Invalid name "${name}"`, `A token's name ${NAME_RULE}.`);
  const wrong = jobs.find((pattern) => !JOB_PATTERN.test(pattern));
  if (wrong !== undefined) throw usageError(`Invalid --job "${wrong}"`, `It ${JOB_PATTERN_RULE}.`);
  if (grants.includes(""))
    throw usageError('Invalid --allow ""', "Give a grant, such as domain=shop.example.com.");
  const lifetimeMs = expires === undefined ? null : readLifetimeMs(expires);
  const secret = randomBytes(32);
  const digest = createHash("sha256").update(secret).digest("hex");
  const { fingerprint, hasTls } = await client
    .write("PUT /v1/tokens/{name}", { name, body: { digest, role, jobs, grants, lifetimeMs } })
    .catch((error: unknown) => {
      if (faultOf(error).code !== "unknown") throw error;
      const hint = `Nobody has its secret. If \`orch token ls\` shows ${name}, revoke it. Then create it again.`;
      throw new OrchError({ ...faultOf(error), hint }, error);
    });
  // No further request follows, because its failure would lose the secret.
  const token = formatApiToken({ secret, fingerprint });
  if (json) return printJson({ name, role, jobs, grants, token });
  print(token);
  if (quiet) return;
  note("This is the only time that the token is shown. A client takes it from ORCH_TOKEN.");
  if (lifetimeMs === null) note(`It is valid until \`orch token revoke ${name}\`.`);
  if (!hasTls)
    note(
      "The node that answered has no --api-tls. A client without ssh needs a node that has it: run `orch node start --api-tls 0.0.0.0:7443` on one.",
    );
}

/** A number without a unit is refused, because `--expires 30` hardly means seconds. */
function readLifetimeMs(text: string): number {
  const lifetimeMs = /\D$/.test(text) ? parseFlagDurationMs(text) : null;
  if (lifetimeMs !== null && lifetimeMs >= 1_000 && lifetimeMs <= MAX_TOKEN_LIFETIME_MS)
    return lifetimeMs;
  const hint = `Give a duration from 1s to ${shortDuration(MAX_TOKEN_LIFETIME_MS)}, such as 30d.`;
  throw usageError(`Invalid --expires "${text}"`, hint);
}

/** `orch token ls` */
export async function tokenLs({ client, json, quiet }: CommandContext): Promise<void> {
  const tokens = await client.get("/v1/tokens");
  if (json) return printJson(tokens);
  if (quiet) return tokens.forEach(({ name, status }) => status === "active" && print(name));
  if (tokens.length === 0) return note("There is no token. Make one with `orch token create`.");
  const rows = tokens.map(({ name, role, jobs, grants, status, expiresAt, ...made }) => [
    name,
    role,
    jobs.join(",") || "*",
    grants.join(",") || "-",
    status === "active" && expiresAt !== null
      ? `expires in ${formatAge(Date.parse(expiresAt) - client.dateMs)}`
      : status,
    formatAge(client.dateMs - Date.parse(made.createdAt)),
    made.createdBy,
  ]);
  printTable(["NAME", "ROLE", "JOBS", "GRANTS", "STATUS", "AGE", "CREATED BY"], rows);
}

/** `orch token ca` */
export async function tokenCa({ client, json }: CommandContext): Promise<void> {
  const view = await client.get("/v1/api-ca");
  if (json) return printJson(view);
  for (const line of view.pem.trimEnd().split("\n")) print(line);
}

/** `orch token revoke NAME` */
export async function tokenRevoke(
  { client, json, quiet }: CommandContext,
  name: string,
): Promise<void> {
  const made = (await client.get("/v1/tokens")).filter(
    (each) => each.createdBy === `token ${name}` && each.status === "active" && each.name !== name,
  );
  const written = await client.remove("/v1/tokens/{name}", { name });
  if (json) return printJson(written);
  if (quiet) return print(name);
  note(`Token ${name} ${written.changed ? "is revoked" : "was revoked already"}.`);
  for (const each of made) note(`Warning: it has created the token ${each.name}, which is valid.`);
}
