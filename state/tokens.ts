import { type Fault, fault } from "../lib/errors.ts";
import { isoTime } from "../lib/time.ts";
import { plainRows, type TableDescriptor } from "./collections/table.ts";
import type { Job } from "./jobs/job.ts";
import { missingJob } from "./jobs/missing-job.ts";
import { TOKEN_ROLES } from "./names.ts";
import type { DataOf } from "./schemas/data-of.ts";
import { type tokenRightsSchema, tokenSchema } from "./schemas/access/token.ts";

/** A token for the API. The state has only the digest of its secret. See decision 0120. */
export interface Token extends DataOf<typeof tokenSchema> {}
export interface TokenRights extends DataOf<typeof tokenRightsSchema> {}

export const TOKENS: TableDescriptor<string, Token> = {
  name: "tokens",
  keyOf: ({ id }) => id,
  format: plainRows<Token>(tokenSchema),
  hashedText: ({ digest, name, role, jobs, grants, expiryDateMs, revokedIndex }) =>
    JSON.stringify([digest, name, role, jobs, grants, expiryDateMs, revokedIndex]),
};

/** How many tokens a cluster keeps. Expired and revoked ones make room for new ones. */
export const MAX_TOKENS = 500;

export function tokenIdOf(digest: string): string {
  return digest.slice(0, 16);
}

export function tokenStatus(token: Token, dateMs: number): "active" | "expired" | "revoked" {
  if (token.revokedIndex !== null) return "revoked";
  return token.expiryDateMs !== null && token.expiryDateMs <= dateMs ? "expired" : "active";
}

export const UNKNOWN_TOKEN: Fault = fault(
  "unauthorized",
  "This cluster does not know the token",
  "It may belong to another cluster. An admin sees this cluster's tokens with `orch token ls`.",
  { reason: "unknown" },
);

/** Returns the token if it is valid at this date of the cluster, and otherwise its refusal. */
export function validToken(token: Token | undefined, dateMs: number): Token | Fault {
  if (token === undefined) return UNKNOWN_TOKEN;
  const reason = tokenStatus(token, dateMs);
  if (reason === "active") return token;
  const what =
    reason === "revoked" ? "was revoked" : `expired at ${isoTime(token.expiryDateMs ?? 0)}`;
  const hint = "An admin can make a new one with `orch token create`.";
  return fault("unauthorized", `The token "${token.name}" ${what}`, hint, { reason });
}

/** Whether a token has this role, or one with more rights. */
export function hasRole({ role }: Pick<Token, "role">, least: Token["role"]): boolean {
  return TOKEN_ROLES.indexOf(role) <= TOKEN_ROLES.indexOf(least);
}

/** Whether a name fits a pattern, in which each `*` stands for any text. */
export function fitsPattern(pattern: string, name: string): boolean {
  // A regular expression with many stars could take exponential time.
  const [first = "", ...middle] = pattern.split("*");
  const last = middle.pop();
  if (last === undefined) return name === first;
  let at = first.length;
  for (const part of middle) {
    const found = name.indexOf(part, at);
    if (found < 0) return false;
    at = found + part.length;
  }
  return name.startsWith(first) && name.endsWith(last) && at <= name.length - last.length;
}

/**
 * Whether a job, which need not exist, is one of a token's. A one-off command counts as the job
 * whose service it runs like, whatever its own name is. So does the clone that verifies a backup.
 */
export function coversJob(
  rights: Pick<TokenRights, "jobs">,
  name: string,
  jobs: ReadonlyMap<string, Job>,
): boolean {
  const job = jobs.get(name);
  const owner = job?.verifies ?? job?.spec.services[0]?.oneOff?.job ?? name;
  return rights.jobs.length === 0 || rights.jobs.some((pattern) => fitsPattern(pattern, owner));
}

/** The refusal of something that a token's role does not allow. `what` follows "may not". */
export function roleFault({ name, role }: Pick<Token, "name" | "role">, what: string): Fault {
  const message = `The token "${name}" has the role ${role}, which may not ${what}`;
  const hint = "Use a token with more rights. An admin makes one with `orch token create`.";
  return fault("forbidden", message, hint, { token: name, role });
}

/** The refusal of a job that is not one of a token's. It does not say whether the job exists. */
export function foreignJobFault({ name, jobs }: Pick<Token, "name" | "jobs">, job: string): Fault {
  const message = `The token "${name}" is not for the job "${job}"`;
  return fault("forbidden", message, `It is for ${jobs.join(", ")}.`, { token: name, job });
}

/** What a read of a foreign job gets. Clients try names, so it is the code of a missing job. */
export function unseenJobFault(token: Pick<Token, "name" | "jobs">, job: string): Fault {
  return { ...foreignJobFault(token, job), code: "not-found" };
}

/** The refusal of something that is about all jobs, for a token that has only some. */
export function limitFault({ name, jobs }: Pick<Token, "name" | "jobs">): Fault {
  const message = `The token "${name}" is only for ${jobs.join(", ")}, but this is about all jobs`;
  return fault("forbidden", message, "Use a token that was created without --job.", {
    token: name,
  });
}

/** A refusal of an unknown name suggests similar ones, which may be those of foreign jobs. */
export function withoutForeignNames(
  token: Pick<Token, "jobs">,
  refusal: Fault,
  jobs: ReadonlyMap<string, Job>,
): Fault {
  if (refusal.code !== "not-found" || token.jobs.length === 0) return refusal;
  const { job, ...others } = refusal.details;
  if (["secret", "config", "network", "volume"].some((kind) => kind in others))
    return { ...refusal, hint: "Check the name, or ask an admin." };
  if (typeof job !== "string" || Object.keys(others).length > 0) return refusal;
  return missingJob(job, new Map([...jobs].filter(([name]) => coversJob(token, name, jobs))));
}
