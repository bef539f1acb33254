import { z } from "zod";
import { type ClusterReply, type HttpResult, json, NO_BODY, type Route, route } from "../call.ts";
import { NAME_SCHEMA, NO_PARAMS, READ_QUERY, readRoute, WRITE_QUERY, writeRoute } from "./plain.ts";
import { writeSchema } from "../../../contract/common.ts";
import { configContentSchema } from "../../../contract/configs.ts";
import { configNameSchema } from "../../../state/schemas/service.ts";
import { MAX_CONFIG_BYTES } from "../../../state/schemas/cluster.ts";

/**
 * The routes for configs. A client sends the content as raw bytes, and receives it as base64url in
 * JSON.
 */

const configParams = z.strictObject({ name: NAME_SCHEMA });

export const CONFIG_ROUTES: readonly Route[] = [
  readRoute({
    id: "listConfigs",
    path: "/v1/configs",
    summary: "Lists all configs without their content",
    params: NO_PARAMS,
    answer: { kind: "list", shape: "Config" },
    query: () => ({ kind: "configs" }),
  }),
  route({
    id: "getConfig",
    method: "GET",
    path: "/v1/configs/{name}",
    summary: "Returns one config with its content; its version is the ETag",
    params: configParams,
    query: READ_QUERY,
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "one", shape: "ConfigContent" },
    faults: ["not-found", "no-manager"],
    run: async ({ cluster, params }) => {
      const done = await cluster.read({ kind: "config", config: params.name });
      return tagged(done, configContentSchema.parse(done.body).version);
    },
  }),
  route({
    id: "putConfig",
    method: "PUT",
    path: "/v1/configs/{name}",
    summary: "Sets the content of a config; If-Match and If-None-Match prevent lost updates",
    params: z.strictObject({ name: configNameSchema }),
    query: WRITE_QUERY,
    headers: ["orch-timeout", "idempotency-key", "if-match", "if-none-match"],
    body: NO_BODY,
    maxBytes: MAX_CONFIG_BYTES,
    answer: { kind: "one", shape: "Write" },
    faults: ["too-large", "version-mismatch", "conflict", "no-manager", "unknown"],
    run: async ({ cluster, params, bytes, key, ifVersion }) => {
      const data = Buffer.from(bytes).toString("base64url");
      const command = { kind: "config-put", name: params.name, data, ifVersion } as const;
      const done = await cluster.write(command, key);
      const headers = { ...done.headers, "idempotency-key": key };
      return tagged({ ...done, headers }, writeSchema.parse(done.body).version);
    },
  }),
  writeRoute({
    id: "deleteConfig",
    method: "DELETE",
    path: "/v1/configs/{name}",
    summary: "Removes a config; with If-Match, only if it still has this version",
    params: configParams,
    query: WRITE_QUERY,
    headers: ["if-match"],
    body: NO_BODY,
    faults: ["not-found", "version-mismatch", "conflict"],
    command: ({ params, ifVersion }) => ({ kind: "config-remove", name: params.name, ifVersion }),
  }),
];

/** Answers with the config's version as the ETag, which a client can send back in If-Match. */
function tagged({ body, headers }: ClusterReply, version: number | null): HttpResult {
  return json(body, version === null ? headers : { ...headers, etag: `"${version}"` });
}
