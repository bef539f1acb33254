import { INGRESS_FAILOVER, INGRESS_PAGE, INGRESS_SETTINGS } from "../../../state/names.ts";
import { writeSchema } from "../../../contract/common.ts";
import { INGRESS_ROUTES } from "../../../contract/ingress.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { viewOfOwn } from "../../features/ingress/certificates/choice.ts";
import { OWN } from "../../features/ingress/certificates/kinds.ts";
import { checkOwn } from "../../features/ingress/certificates/own.ts";
import { recordName } from "../../features/ingress/records.ts";
import { type Cluster, handlersOf, json } from "../call.ts";
import { withoutHeaders } from "../../core/views/access/for-token.ts";
import { isLimited, seesJob } from "../own-jobs.ts";
import { checkedFailover } from "../submit/failover-checks.ts";
import {
  checkAuthority,
  checkDns,
  withNewerSettings,
  withReuse,
} from "../submit/ingress-checks.ts";
import { proxyPorts } from "../../../state/ingress/proxies.ts";

async function store(
  cluster: Cluster,
  name: string,
  settings: object,
  key: string,
): Promise<ReturnType<typeof json>> {
  const data = Buffer.from(JSON.stringify(settings)).toString("base64url");
  const done = await cluster.write({ kind: "config-put", name, data, ifVersion: null }, key);
  return json(done.body, { ...done.headers, "idempotency-key": key });
}

export const INGRESS_HANDLERS = handlersOf(INGRESS_ROUTES, {
  getIngress: async ({ cluster }, { backend }) => {
    const status = await backend.ingress.status(cluster.left());
    // The hook of the failover is a foreign job.
    return json(isLimited(cluster.token) ? { ...status, failover: undefined } : status);
  },
  putIngress: async ({ cluster, body: given, query, key }, { backend }) => {
    const body = query.replace === true ? given : await withNewerSettings(given, cluster);
    if (body.httpPort === body.httpsPort)
      throw new OrchError(fault("invalid", "HTTP and HTTPS cannot have the same port", ""));
    await checkDns(body, cluster, backend.ingress);
    await checkAuthority(body, cluster);
    await cluster.inspector.reclaimPorts({ job: null, only: proxyPorts(body) }, cluster.left());
    return store(cluster, INGRESS_SETTINGS, await withReuse(body, cluster), key);
  },
  putFailover: async ({ cluster, body, key }, { backend }) =>
    store(cluster, INGRESS_FAILOVER, await checkedFailover(body, cluster, backend.ingress), key),
  putPage: async ({ cluster, body: { domain }, key }, { backend }) => {
    const { settings, page } = await backend.ingress.status(cluster.left());
    if (domain !== null && settings?.isEnabled !== true) {
      const message = "The page needs the ingress, which is not enabled";
      throw new OrchError(fault("conflict", message, "Run `orch ingress enable` first."));
    }
    // A new version of the config would end all logins.
    const present = page === undefined || page.state === "stopped" ? null : page.domain;
    if (domain === present) return json({ version: null, changed: false });
    if (domain !== null) {
      // The key of logins comes from the API's CA, which this creates if there is none yet.
      await backend.apiAuthority.fingerprint(cluster.left());
      return store(cluster, INGRESS_PAGE, { domain }, key);
    }
    const done = await cluster.write(
      { kind: "config-remove", name: INGRESS_PAGE, ifVersion: null },
      key,
    );
    return json(done.body, { ...done.headers, "idempotency-key": key });
  },
  getAuthorityRoot: async ({ cluster }, { backend }) =>
    json({ pem: await backend.ingress.root(cluster.left()) }),
  listDomains: async ({ cluster }, { backend }) => {
    const all = await backend.ingress.domains(cluster.left());
    const own = all.filter(({ job }) => seesJob(cluster.token, job));
    return json(cluster.token?.role === "view" ? withoutHeaders(own) : own);
  },
  listCertificates: async ({ cluster }, { backend }) =>
    json(await backend.ingress.certificates(cluster.left())),
  addCertificate: async ({ cluster, body, key }) => {
    const own = checkOwn(body, Date.now());
    const name = recordName(OWN, own.name);
    const data = await cluster.seal(name, Buffer.from(JSON.stringify(own.pair)));
    const done = await cluster.write({ kind: "secret-put", name, data, ifVersion: null }, key);
    return json(
      { ...writeSchema.parse(done.body), certificate: viewOfOwn(own.name, own.pair) },
      { ...done.headers, "idempotency-key": key },
    );
  },
  deleteCertificate: async ({ cluster, params, key }) => {
    const name = recordName(OWN, params.name);
    const removed = cluster.write({ kind: "secret-remove", name, ifVersion: null }, key);
    const done = await removed.catch((error: unknown) => {
      if (faultOf(error).code !== "not-found") throw error;
      const message = `Nobody has added a certificate with the name "${params.name}"`;
      const hint = "`orch cert ls` shows all. orch itself removes those that it has ordered.";
      throw new OrchError(fault("not-found", message, hint, params));
    });
    return json(done.body, { ...done.headers, "idempotency-key": key });
  },
  renewCertificate: async ({ cluster, params }, { backend }) => {
    await backend.ingress.renew(params.name, cluster.left());
    return json({ version: null, changed: true });
  },
});
