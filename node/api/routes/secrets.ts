import { SECRET_ROUTES } from "../../../contract/secrets.ts";
import { openBackup } from "../../../runtime/local/sealing.ts";
import { handlersOf, json, reads, writes } from "../call.ts";
import { checkLogins, requireNotForDns } from "../submit/ingress-checks.ts";
import { removable } from "./reserved.ts";

export const SECRET_HANDLERS = handlersOf(SECRET_ROUTES, {
  listSecrets: reads(() => ({ kind: "secrets" })),
  getSecret: reads(({ params: { name } }) => ({ kind: "secret", secret: name })),
  putSecret: async ({ cluster, params: { name }, bytes, ifVersion, key }) => {
    await checkLogins(name, bytes, cluster);
    const data = await cluster.seal(name, bytes);
    const done = await cluster.write({ kind: "secret-put", name, data, ifVersion }, key);
    return json(done.body, { ...done.headers, "idempotency-key": key });
  },
  deleteSecret: writes(async ({ cluster, params, ifVersion }) => {
    await requireNotForDns(params.name, cluster);
    return { kind: "secret-remove", name: removable(params.name), ifVersion };
  }),
  restoreSecret: writes(async ({ cluster, params: { name }, body: { key, ...body } }) => {
    const data = await cluster.seal(name, openBackup(key, name, body.data));
    return { kind: "secret-restore", ...body, name, data };
  }),
});
