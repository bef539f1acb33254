import { API_CA_ROUTES } from "../../../../contract/access/api-ca.ts";
import { API_CA_SECRET } from "../../../../state/names.ts";
import { newApiCa } from "../../../features/api-tls/authority.ts";
import { handlersOf, json } from "../../call.ts";

export const API_CA_HANDLERS = handlersOf(API_CA_ROUTES, {
  getApiCa: async ({ cluster }, { backend }) =>
    json(await backend.apiAuthority.root(cluster.left())),
  rotateApiCa: async ({ cluster, key }) => {
    const name = API_CA_SECRET;
    const data = await cluster.seal(name, await newApiCa());
    const done = await cluster.write({ kind: "secret-put", name, data, ifVersion: null }, key);
    return json(done.body, { ...done.headers, "idempotency-key": key });
  },
});
