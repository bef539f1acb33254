import { z } from "zod";
import { MAX_SECRET_BYTES } from "../../../state/services/config.ts";
import { configLabelsSchema } from "../../../state/schemas/cluster.ts";
import { restoredVersionSchema } from "../../../state/schemas/job.ts";
import { configNameSchema, storedNameSchema } from "../../../state/schemas/service.ts";
import { openBackup } from "../../../runtime/local/sealing.ts";
import type { Route } from "../call.ts";
import { json, NO_BODY, route } from "../call.ts";
import { NAME_SCHEMA, NO_PARAMS, readRoute, WRITE_QUERY, writeRoute } from "./plain.ts";
import { backupKeySchema } from "../submit/sealed.ts";

/** The routes for secrets. They are like the config routes, but never return a secret's content. */

const secretParams = z.strictObject({ name: NAME_SCHEMA });
const newParams = z.strictObject({ name: configNameSchema });

export const SECRET_ROUTES: readonly Route[] = [
  readRoute({
    id: "listSecrets",
    path: "/v1/secrets",
    summary: "Lists all secrets without their content",
    params: NO_PARAMS,
    answer: { kind: "list", shape: "Config" },
    query: () => ({ kind: "secrets" }),
  }),
  readRoute({
    id: "getSecret",
    path: "/v1/secrets/{name}",
    summary: "Returns one secret without its content, which nobody can read back",
    params: secretParams,
    answer: { kind: "one", shape: "Config" },
    query: ({ name }) => ({ kind: "secret", secret: name }),
  }),
  route({
    id: "putSecret",
    method: "PUT",
    path: "/v1/secrets/{name}",
    summary: "Sets the content of a secret; If-Match and If-None-Match prevent lost updates",
    params: newParams,
    query: WRITE_QUERY,
    headers: ["orch-timeout", "idempotency-key", "if-match", "if-none-match"],
    body: NO_BODY,
    maxBytes: MAX_SECRET_BYTES,
    answer: { kind: "one", shape: "Write" },
    faults: [
      "too-large",
      "version-mismatch",
      "conflict",
      "key-missing",
      "unreachable",
      "no-manager",
      "unknown",
    ],
    run: async ({ cluster, params, bytes, key, ifVersion }) => {
      const data = await cluster.seal(params.name, bytes);
      const command = { kind: "secret-put", name: params.name, data, ifVersion } as const;
      const done = await cluster.write(command, key);
      return json(done.body, { ...done.headers, "idempotency-key": key });
    },
  }),
  writeRoute({
    id: "deleteSecret",
    method: "DELETE",
    path: "/v1/secrets/{name}",
    summary: "Removes a secret; with If-Match, only if it still has this version",
    params: secretParams,
    query: WRITE_QUERY,
    headers: ["if-match"],
    body: NO_BODY,
    faults: ["not-found", "version-mismatch", "conflict"],
    command: ({ params, ifVersion }) => ({ kind: "secret-remove", name: params.name, ifVersion }),
  }),
  writeRoute({
    id: "restoreSecret",
    method: "POST",
    path: "/v1/secrets/{name}/restore",
    summary: "Creates a secret from a backup, unless there is a secret of this name",
    params: z.strictObject({ name: storedNameSchema }),
    query: WRITE_QUERY,
    body: z.strictObject({
      data: z.string().describe("The sealed content, as it is in the backup"),
      key: backupKeySchema.describe("The key that was made from the backup's passphrase"),
      version: restoredVersionSchema,
      labels: configLabelsSchema.exactOptional(),
    }),
    faults: ["conflict", "too-large", "key-missing", "unreachable"],
    command: async ({ cluster, params: { name }, body: { key, ...body } }) => {
      const data = await cluster.seal(name, openBackup(key, name, body.data));
      return { kind: "secret-restore", ...body, name, data };
    },
  }),
];
