import { z } from "zod";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { count, problemSchema, shape } from "../common.ts";
import { flag, jobParams, READ_QUERY } from "../input.ts";
import { one, read, write } from "../route.ts";

/* The variables that the cluster keeps for a job. See decision 0152. */

const text = z.string();
const name = text.regex(
  /^[\p{L}\p{N}_.\-[\]]{1,255}$/u,
  "must have only letters, digits, _, . and -",
);
const value = text.refine((it) => !it.includes("\0") && it.isWellFormed(), "must be text");
const file = text.min(1).max(1_000).describe("An env file, from the project's folder");

const keptFields = {
  variables: z.array(z.object({ file, name, value: value.describe("Empty without `values`") })),
  imported: z
    .array(z.object({ file, isRaw: z.boolean() }))
    .describe("The files that the variables replace. They only add to any other one"),
};
export const keptSchema = z.object(keptFields);
export interface KeptVariables extends DataOf<typeof keptSchema> {}

export const variablesSchema = shape("Variables", {
  ...keptFields,
  tag: text.describe("Changes with the variables"),
});
export interface VariablesView extends DataOf<typeof variablesSchema> {}

/** What a node needs to read a job's Compose files again with other variables. */
export const sourceSchema = z.strictObject({
  main: z.array(z.strictObject({ name: text, path: text.nullable(), text })).min(1),
  folder: text,
  home: text,
  /** The other Compose files and the env files, by their paths. */
  texts: z.record(text, text),
  /** Those of the caller that the files name. */
  variables: z.record(text, text),
});
export interface Source extends DataOf<typeof sourceSchema> {}

const changeSchema = z.strictObject({
  file: file.default(".env"),
  values: z.record(name, value.nullable()).describe("Null removes a variable"),
  whole: z
    .enum(["dotenv", "raw", "remove"])
    .optional()
    .describe("The values replace the whole file, which has this format; or the file is removed"),
  isForPreviews: z.boolean().default(false),
  deploys: z.boolean().default(true),
});
export interface VariablesChange extends DataOf<typeof changeSchema> {}

const changedSchema = shape("VariablesPut", {
  changed: z.array(text).describe("The names whose values have changed"),
  version: count.nullable().describe("The version of the job that deploys them, if there is one"),
  reason: text.describe("Why a change is only stored. Empty if the job needs no deployment"),
  warnings: z.array(problemSchema),
});
export interface VariablesPutView extends DataOf<typeof changedSchema> {}

export const VARIABLE_ROUTES = {
  getVariables: read({
    path: "/v1/jobs/{name}/variables",
    summary: "Lists the variables that the cluster keeps for a job, which need not exist",
    params: jobParams,
    query: READ_QUERY.extend({
      values: flag.optional().describe("With their values"),
      previews: flag.optional().describe("Those of the job's previews"),
    }),
    answer: one(variablesSchema),
    faults: ["too-old", "key-missing", "unreachable", "no-manager"],
  }),
  changeVariables: write({
    method: "POST",
    path: "/v1/jobs/{name}/variables",
    summary: "Changes a job's variables, and deploys the services that use them",
    params: jobParams,
    headers: ["orch-sender"],
    body: changeSchema,
    answer: one(changedSchema),
    faults: ["not-found", "conflict", "too-large", "too-old", "version-mismatch", "key-missing"],
  }),
};
