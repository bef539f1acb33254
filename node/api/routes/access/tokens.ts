import { writeSchema } from "../../../../contract/common.ts";
import { TOKEN_ROUTES } from "../../../../contract/access/tokens.ts";
import { handlersOf, json, reads, writes } from "../../call.ts";

export const TOKEN_HANDLERS = handlersOf(TOKEN_ROUTES, {
  listTokens: reads(() => ({ kind: "tokens" })),
  getCaller: ({ cluster }) => json({ token: cluster.token }),
  endLogin: writes(({ cluster, body }) => ({
    kind: "token-logout",
    id: cluster.token?.id ?? "",
    ...body,
  })),
  createToken: async ({ cluster, params, body, key }, { backend }) => {
    const fingerprint = await backend.apiAuthority.fingerprint(cluster.left());
    const done = await cluster.write({ kind: "token-create", ...params, ...body }, key);
    const headers = { ...done.headers, "idempotency-key": key };
    const hasTls = (backend.apiTls?.address ?? null) !== null;
    return json({ ...writeSchema.parse(done.body), fingerprint, hasTls }, headers);
  },
  revokeToken: writes(({ params }) => ({ kind: "token-revoke", ...params })),
});
