import { z } from "zod";
import type { DataOf } from "../../state/schemas/data-of.ts";
import {
  lifetimeMsSchema,
  loginIdSchema,
  tokenDigestSchema,
  tokenNameSchema,
  tokenRightsSchema,
} from "../../state/schemas/access/token.ts";
import { shape, time, writeSchema } from "../common.ts";
import { listOf, one, read, route, write } from "../route.ts";

const text = z.string();
const { role, jobs, grants } = tokenRightsSchema.shape;

/** Whose token a request has. */
export const tokenHolderSchema = tokenRightsSchema.extend({
  id: text,
  name: text,
  endedLogins: z
    .array(text)
    .optional()
    .describe("Its logins to the published page that have ended"),
});
export interface TokenHolder extends DataOf<typeof tokenHolderSchema> {}

const tokenViewSchema = shape("ApiToken", {
  ...tokenHolderSchema.omit({ endedLogins: true }).shape,
  status: z.enum(["active", "expired", "revoked"]),
  createdBy: text.describe("`token NAME` or `admin on NODE`"),
  createdAt: time,
  expiresAt: time.nullable(),
});
export interface ApiTokenView extends DataOf<typeof tokenViewSchema> {}

const createdSchema = shape("ApiTokenCreated", {
  ...writeSchema.shape,
  fingerprint: text.describe("Of the API's CA. The token's text has it beside the secret"),
  hasTls: z.boolean().describe("Whether the answering node runs with --api-tls"),
});

const callerSchema = shape("Caller", {
  token: tokenHolderSchema.nullable().describe("Null for a node's socket and its admin token"),
});

const params = z.strictObject({ name: tokenNameSchema });

export const TOKEN_ROUTES = {
  listTokens: read({
    path: "/v1/tokens",
    summary: "Lists the tokens for the API, also expired and revoked ones",
    answer: listOf(tokenViewSchema),
    faults: ["no-manager"],
  }),
  getCaller: route({
    path: "/v1/caller",
    summary: "Returns the name and the rights of the token that the request has",
    answer: one(callerSchema),
    faults: ["no-manager"],
  }),
  endLogin: write({
    method: "POST",
    path: "/v1/caller/logouts",
    summary: "Ends a login to the published page that was made with the request's token",
    body: z.strictObject({ login: loginIdSchema }),
    faults: ["too-old"],
  }),
  createToken: write({
    method: "PUT",
    path: "/v1/tokens/{name}",
    summary: "Creates a token for the API from the digest of a secret that the client has made",
    params,
    body: z.strictObject({
      digest: tokenDigestSchema.describe("The SHA-256 of 32 random bytes"),
      role,
      jobs: jobs.default([]).describe("Names of jobs, in which * stands for any text"),
      grants: grants.default([]).describe("What the role deploy may use beyond its jobs"),
      lifetimeMs: lifetimeMsSchema.nullable().default(null).describe("Null: it never expires"),
    }),
    answer: one(createdSchema),
    faults: ["conflict", "too-large", "key-missing", "unreachable"],
  }),
  revokeToken: write({
    method: "DELETE",
    path: "/v1/tokens/{name}",
    summary: "Revokes a token, and ends its streams",
    params,
    faults: ["not-found"],
  }),
};
