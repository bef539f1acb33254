import { writeSchema } from "../../../contract/common.ts";
import { CONFIG_ROUTES, configContentSchema } from "../../../contract/configs.ts";
import { type ClusterReply, handlersOf, type HttpResult, json, reads, writes } from "../call.ts";
import { removable } from "./reserved.ts";

export const CONFIG_HANDLERS = handlersOf(CONFIG_ROUTES, {
  listConfigs: reads(() => ({ kind: "configs" })),
  getConfig: async ({ cluster, params }) => {
    const done = await cluster.read({ kind: "config", config: params.name });
    return tagged(done, configContentSchema.parse(done.body).version);
  },
  putConfig: async ({ cluster, params, bytes, key, ifVersion }) => {
    const data = Buffer.from(bytes).toString("base64url");
    const command = { kind: "config-put", name: params.name, data, ifVersion } as const;
    const done = await cluster.write(command, key);
    const headers = { ...done.headers, "idempotency-key": key };
    return tagged({ ...done, headers }, writeSchema.parse(done.body).version);
  },
  deleteConfig: writes(({ params, ifVersion }) => ({
    kind: "config-remove",
    name: removable(params.name),
    ifVersion,
  })),
  restoreConfig: writes(({ params, body }) => ({
    kind: "config-restore",
    name: params.name,
    ...body,
  })),
});

/** Answers with the config's version as the ETag, which a client can send back in If-Match. */
function tagged({ body, headers }: ClusterReply, version: number | null): HttpResult {
  return json(body, version === null ? headers : { ...headers, etag: `"${version}"` });
}
