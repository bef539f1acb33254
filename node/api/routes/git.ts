import { createHash, randomBytes } from "node:crypto";
import { writeSchema } from "../../../contract/common.ts";
import { GIT_ROUTES } from "../../../contract/git.ts";
import { nodeSchema } from "../../../contract/nodes.ts";
import { buildRequestSchema, RUNNER_ROUTES } from "../../../contract/runner.ts";
import { parseApiToken } from "../../../io/api-token.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { BUILD_GRANT, rightFault } from "../../../state/access/grants.ts";
import { nodeId } from "../../../state/ids.ts";
import { jobSecretName } from "../../../state/names.ts";
import { SETTINGS_LABEL } from "../../../state/receivers.ts";
import { tokenIdOf } from "../../../state/tokens.ts";
import { isSsh, readAddress } from "../../features/git/address.ts";
import { credentialsSchema } from "../../features/git/remote.ts";
import { type Cluster, handlersOf, json, reads, requireLevel5, writes } from "../call.ts";
import { JobSecrets } from "../variables/job-secrets.ts";
import { channelAfter } from "./channels.ts";

export const GIT_HANDLERS = [
  ...handlersOf(GIT_ROUTES, {
    listRepositories: reads(() => ({ kind: "repositories" })),
    listDeployments: reads(({ query: { job = null } }) => ({ kind: "deployments", job })),
    getRunLog: reads(({ params, query: { commit = null, run = null } }) => ({
      kind: "run-log",
      job: params.name,
      commit,
      run,
    })),
    putRepository: async ({ cluster, params: { name: job }, body, key }, { backend }) => {
      requireLevel5(backend);
      const { token: _token, ...given } = body;
      const { url, login } = readAddress(body);
      if (body.builder !== null) await cluster.read({ kind: "node", node: body.builder });
      const secrets = await JobSecrets.read(job, cluster, backend);
      const old = await secrets.open("git", credentialsSchema);
      const origin = isSsh(url) ? null : new URL(url).origin;
      const credentials = {
        key: old?.key ?? (isSsh(url) ? await backend.newDeployKey(job, cluster.left()) : null),
        // A token stays only for the host that it was given for.
        login: login ?? (old?.login?.origin === origin ? old.login : null),
        hookSecret: old?.hookSecret ?? randomBytes(24).toString("hex"),
      };
      const name = jobSecretName("git", job);
      const data = await cluster.seal(name, Buffer.from(JSON.stringify(credentials)));
      const labels = { [SETTINGS_LABEL]: JSON.stringify({ ...given, url }) };
      const ifVersion = secrets.sealed("git")?.version ?? 0;
      const done = await cluster.write(
        { kind: "secret-put", name, data, labels, ifVersion },
        crypto.randomUUID(),
      );
      await backend.pollRepository(job).catch(() => undefined);
      const deployKey = isSsh(url) ? (credentials.key?.public ?? null) : null;
      return json(
        { ...writeSchema.parse(done.body), deployKey, hookSecret: credentials.hookSecret },
        { ...done.headers, "idempotency-key": key },
      );
    },
    deleteRepository: writes(({ params }, { backend }) => {
      requireLevel5(backend);
      return { kind: "secret-remove", name: jobSecretName("git", params.name), ifVersion: null };
    }),
    deployBranch: async ({ cluster, params: { name: job }, key }, { backend }) => {
      const done = await cluster.write({ kind: "git-deploy", job }, key);
      await backend.pollRepository(job).catch(() => undefined);
      return json(done.body, { ...done.headers, "idempotency-key": key });
    },
  }),
  ...handlersOf(RUNNER_ROUTES, {
    buildOnNode: async ({ cluster, params }, { backend }) => {
      requireLevel5(backend);
      const confined = cluster.token?.role === "deploy" ? cluster.token : null;
      const refusal = confined && rightFault(confined, BUILD_GRANT, "build on a node");
      if (refusal !== null) throw new OrchError(refusal);
      const { id, name } = nodeSchema.parse((await cluster.read({ kind: "node", ...params })).body);
      return channelAfter(buildRequestSchema, ({ token, ...order }, input, signal) => {
        const rights = { token: ownToken(cluster, token), grants: confined?.grants ?? null };
        const request = { order: { ...order, kind: "build" }, ...rights } as const;
        return backend.openRunner({ id: nodeId(id), name }, request, input, signal);
      });
    },
  }),
];

/** Without this check, a token's build could leave the token out, and send images as an admin. */
function ownToken({ token: caller }: Cluster, text: string | null): string | null {
  if (caller === null) return null;
  const token = parseApiToken(text ?? "");
  const digest = "secret" in token ? createHash("sha256").update(token.secret).digest("hex") : "";
  if (tokenIdOf(digest) === caller.id) return text;
  throw new OrchError(fault("forbidden", "A build needs the token of its request", ""));
}
