import { z } from "zod";
import { writeSchema } from "../../../contract/common.ts";
import { REGISTRY_ROUTES } from "../../../contract/registries.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { isLoginName, LOGIN_PREFIX } from "../../../state/names.ts";
import { registryHost } from "../../../state/services/image.ts";
import { type ClusterReply, handlersOf, json } from "../call.ts";

const secretsSchema = z.array(z.looseObject({ name: z.string() }));

export const REGISTRY_HANDLERS = handlersOf(REGISTRY_ROUTES, {
  listRegistries: async ({ cluster }) => {
    const { body, headers } = await cluster.read({ kind: "secrets" });
    const logins = secretsSchema.parse(body).filter(({ name }) => isLoginName(name));
    for (const login of logins) login.name = login.name.slice(LOGIN_PREFIX.length);
    return json(logins, headers);
  },
  putRegistry: async ({ cluster, params, body, key }) => {
    const host = registryHost(params.host);
    const unchecked = await cluster.registries.checkLogin(host, body, cluster.left());
    const name = LOGIN_PREFIX + host;
    const data = await cluster.seal(name, Buffer.from(JSON.stringify(body)));
    const done = await cluster.write({ kind: "secret-put", name, data, ifVersion: null }, key);
    return json(
      { ...writeSchema.parse(done.body), unchecked },
      { ...done.headers, "idempotency-key": key },
    );
  },
  deleteRegistry: async ({ cluster, params, key }) => {
    const host = registryHost(params.host);
    const remove = (name: string, once: string): Promise<ClusterReply> =>
      cluster.write({ kind: "secret-remove", name, ifVersion: null }, once);
    let last: ClusterReply | null = null;
    for (const { name } of secretsSchema.parse((await cluster.read({ kind: "secrets" })).body))
      if (name.startsWith(`${LOGIN_PREFIX}${host}/`))
        last = await remove(name, crypto.randomUUID());
    const done = await remove(LOGIN_PREFIX + host, key).catch((error: unknown) => {
      if (faultOf(error).code !== "not-found") throw error;
      if (last !== null) return last;
      const hint = "`orch registry ls` shows all logins.";
      throw new OrchError(
        fault("not-found", `The cluster has no login for ${host}`, hint, { host }),
      );
    });
    return json(done.body, { ...done.headers, "idempotency-key": key });
  },
});
