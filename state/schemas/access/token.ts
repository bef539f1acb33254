import { z } from "zod";
import {
  JOB_PATTERN,
  JOB_PATTERN_RULE,
  MAX_TOKEN_LIFETIME_MS,
  NAME,
  NAME_RULE,
  TOKEN_ROLES,
} from "../../names.ts";
import { countSchema } from "../ids.ts";
import { since } from "../levels.ts";

const text = z.string();

export const tokenNameSchema = text.regex(NAME, NAME_RULE);
/** The SHA-256 of a token's secret, in hexadecimal. */
export const tokenDigestSchema = text.regex(/^[0-9a-f]{64}$/, "must be 64 hexadecimal digits");

/** What the holder of a token may do. */
export const tokenRightsSchema = z.object({
  role: z.enum(TOKEN_ROLES),
  /** The patterns of its jobs. Empty means all jobs, which the role `deploy` cannot have. */
  jobs: z.array(text.regex(JOB_PATTERN, JOB_PATTERN_RULE)).max(32),
  /** What the role `deploy` may use beyond its jobs. See state/access/. */
  grants: z.array(text.min(1).max(512)).max(64),
});

export const lifetimeMsSchema = z.int().min(1_000).max(MAX_TOKEN_LIFETIME_MS);

/** Names a login to the published page. */
export const loginIdSchema = text.regex(
  /^[\w-]{1,32}$/,
  "must have 1 to 32 letters, digits, _ and -",
);

/** The dates are the cluster's, so that a token also expires while the cluster is off. */
export const tokenSchema = tokenRightsSchema.extend({
  id: text,
  name: tokenNameSchema,
  digest: tokenDigestSchema,
  createdBy: text,
  createdDateMs: z.int(),
  expiryDateMs: z.int().nullable(),
  /** The log index at which it was revoked. */
  revokedIndex: countSchema.nullable(),
  /** The last logins with this token that their users have ended, the newest last. */
  endedLogins: since(5, z.array(loginIdSchema)).optional(),
});

export const tokenUserCommands = [
  tokenRightsSchema.extend({
    kind: z.literal("token-create"),
    name: tokenNameSchema,
    digest: tokenDigestSchema,
    lifetimeMs: lifetimeMsSchema.nullable(),
  }),
  z.object({ kind: z.literal("token-revoke"), name: text }),
  since(5, z.object({ kind: z.literal("token-logout"), id: text, login: loginIdSchema })),
] as const;
