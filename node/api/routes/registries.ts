import { z } from "zod";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { registryHost } from "../../../state/services/image.ts";
import { isLoginName, LOGIN_PREFIX } from "../../../state/names.ts";
import { loginSchema, registryHostSchema } from "../../../state/schemas/image.ts";
import { type ProblemView, writeSchema } from "../../../contract/common.ts";
import type { Resolution } from "../backend.ts";
import { type ClusterReply, json, NO_BODY, type Route, route } from "../call.ts";
import { NO_PARAMS, READ_QUERY, WRITE_QUERY } from "./plain.ts";

/** The routes for logins to registries. A login is a secret with a name that no job can use. */

const hostParams = z.strictObject({ host: registryHostSchema });
const secretsSchema = z.array(z.looseObject({ name: z.string() }));

export const REGISTRY_ROUTES: readonly Route[] = [
  route({
    id: "listRegistries",
    method: "GET",
    path: "/v1/registries",
    summary: "Lists the logins to registries without their content; name is the host",
    params: NO_PARAMS,
    query: READ_QUERY,
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "list", shape: "Config" },
    faults: ["no-manager"],
    run: async ({ cluster }) => {
      const { body, headers } = await cluster.read({ kind: "secrets" });
      const logins = secretsSchema.parse(body).filter(({ name }) => isLoginName(name));
      for (const login of logins) login.name = login.name.slice(LOGIN_PREFIX.length);
      return json(logins, headers);
    },
  }),
  route({
    id: "putRegistry",
    method: "PUT",
    path: "/v1/registries/{host}",
    summary: "Stores the login to a registry, unless the registry refuses it",
    params: hostParams,
    query: WRITE_QUERY,
    headers: ["orch-timeout", "idempotency-key"],
    body: loginSchema,
    answer: { kind: "one", shape: "LoginPut" },
    faults: ["too-large", "conflict", "key-missing", "unreachable", "no-manager", "unknown"],
    run: async ({ cluster, params, body, key }) => {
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
  }),
  route({
    id: "deleteRegistry",
    method: "DELETE",
    path: "/v1/registries/{host}",
    summary: "Removes the login to a registry",
    params: hostParams,
    query: WRITE_QUERY,
    headers: ["orch-timeout", "idempotency-key"],
    body: NO_BODY,
    answer: { kind: "one", shape: "Write" },
    faults: ["not-found", "no-manager", "unknown"],
    run: async ({ cluster, params, key }) => {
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
  }),
];

/** Warnings for a job's image tags that have no digest, or whose image only some nodes have. */
export function imageWarnings({ failures, remarks = [] }: Resolution): readonly ProblemView[] {
  const unresolved = failures.map(({ service, image, reason, hint }) => ({
    service,
    message: `the digest of ${image} was not found: ${reason}`,
    hint: `${hint} The service keeps the digest that it has. Without one, its replicas may differ until you run the job again.`.trim(),
  }));
  return [...unresolved, ...remarks].map(({ service, message, hint }) => ({
    file: "",
    line: 0,
    column: 0,
    path: `services.${service}.image`,
    message,
    hint,
  }));
}
