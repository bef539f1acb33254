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
});

export const tokenUserCommands = [
  tokenRightsSchema.extend({
    kind: z.literal("token-create"),
    name: tokenNameSchema,
    digest: tokenDigestSchema,
    lifetimeMs: lifetimeMsSchema.nullable(),
  }),
  z.object({ kind: z.literal("token-revoke"), name: text }),
] as const;
