import { z } from "zod";
import { INGRESS_SETTINGS } from "../../../state/names.ts";
import { problemAt, type ProblemView } from "../../../contract/common.ts";
import { decodeText } from "../../../lib/typed-text.ts";
import { parseLogins } from "../../../state/ingress/logins.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { parseJson } from "../../../lib/json.ts";
import { same } from "../../../state/equal.ts";
import type { IngressSettings } from "../../../state/ingress/routes.ts";
import { isIngress } from "../../../state/overlay/networks.ts";
import { ingressSettingsSchema } from "../../../state/schemas/ingress/ingress.ts";
import type { JobSpec } from "../../../state/spec.ts";
import type { Backend } from "../backend.ts";
import type { Cluster } from "../call.ts";
import { proxyPorts } from "../../../state/ingress/proxies.ts";

/* Compares what a user submits with the present settings of the ingress. */

const DIRECTORY_MS = 5_000;
const PORT_HINT =
  "Remove the port, and give the service a domain with `x-orch.domain`. Or choose another port.";

const listenersSchema = z.array(z.object({ port: z.string(), program: z.string() }));

export type ComposePorts = NonNullable<Parameters<Cluster["inspector"]["requireFreePorts"]>[3]>;
type Reader = Pick<Cluster, "read">;

/** Throws OrchError `invalid` if the settings have a new ACME directory that cannot be used. */
export async function checkAuthority(
  { authority }: IngressSettings,
  cluster: Reader & Pick<Cluster, "left">,
): Promise<void> {
  if (authority.kind !== "acme") return;
  const old = (await presentSettings(cluster))?.authority;
  // An authority that is down must not prevent other changes.
  if (old?.kind === "acme" && old.url === authority.url && old.root === authority.root) return;
  const { requireDirectory } = await import("../../features/ingress/certificates/acme.ts");
  await requireDirectory(authority, Math.min(DIRECTORY_MS, Math.ceil(cluster.left() / 2)));
}

/** Throws OrchError if the settings have something new about DNS that lego refuses. */
export async function checkDns(
  { authority }: IngressSettings,
  cluster: Reader & Pick<Cluster, "left">,
  ingress: Pick<Backend["ingress"], "checkDns">,
): Promise<void> {
  if (authority.kind !== "acme" || authority.dns === undefined) return;
  const old = (await presentSettings(cluster))?.authority;
  if (old?.kind === "acme" && same(old.dns, authority.dns)) return;
  await ingress.checkDns(authority.dns, cluster.left());
}

/** Keeps the optional settings that the request does not mention. */
export async function withNewerSettings(
  given: IngressSettings,
  cluster: Reader,
): Promise<IngressSettings> {
  const {
    hasAccessLog,
    trustedProxies,
    workers,
    authority: old,
  } = (await presentSettings(cluster)) ?? {};
  const dns = old?.kind === "acme" && given.authority.kind === "acme" ? old.dns : undefined;
  const authority = { ...(dns && { dns }), ...given.authority };
  const kept = {
    ...(hasAccessLog === false && { hasAccessLog }),
    ...(trustedProxies && { trustedProxies }),
    ...(workers && { workers }),
  };
  return { ...kept, ...given, authority };
}

/** A new ingress reuses connections. One that exists keeps its rule until a user names another. */
export async function withReuse(given: IngressSettings, cluster: Reader): Promise<IngressSettings> {
  if (given.reusesConnections !== undefined) return given;
  const { reusesConnections } = (await presentSettings(cluster)) ?? { reusesConnections: true };
  return { ...given, ...(reusesConnections !== undefined && { reusesConnections }) };
}

/** Throws OrchError `invalid` if this content of a secret would close a route. */
export async function checkLogins(name: string, bytes: Uint8Array, cluster: Reader): Promise<void> {
  const logins = parseLogins(decodeText(bytes));
  if (!("message" in logins)) return;
  const { body } = await cluster.read({ kind: "guarded-by", secret: name });
  const [route] = z.array(z.string()).parse(body);
  if (route === undefined) return;
  const message = `The secret ${name} was not changed. It guards ${route}, but the new content ${logins.message}`;
  throw new OrchError(fault("invalid", message, logins.hint, { secret: name }));
}

/** Throws OrchError `conflict` if renewals need this secret. */
export async function requireNotForDns(name: string, cluster: Reader): Promise<void> {
  const authority = (await presentSettings(cluster))?.authority;
  if (authority?.kind !== "acme" || authority.dns?.secret !== name) return;
  const message = `The ingress needs the secret ${name} to renew certificates`;
  const hint = "First run `orch ingress enable` with another --dns-secret, or with --dns none.";
  throw new OrchError(fault("conflict", message, hint, { secret: name }));
}

/** Like the inspector's function, but it names the ingress if that has the port. */
export async function requireFreePorts(
  job: JobSpec | string,
  runs: (service: string) => boolean,
  cluster: Reader &
    Pick<Cluster, "left"> & { readonly inspector: Pick<Cluster["inspector"], "requireFreePorts"> },
  composePorts?: ComposePorts,
): Promise<readonly string[]> {
  try {
    return await cluster.inspector.requireFreePorts(job, runs, cluster.left(), composePorts);
  } catch (error) {
    const { message, details } = faultOf(error);
    const first = listenersSchema.safeParse(details["listeners"]).data?.[0];
    if (first?.program.startsWith("haproxy ") !== true) throw error;
    if (!proxyPorts(await presentSettings(cluster)).includes(first.port)) throw error;
    const named = message.replace(first.program, "orch's ingress");
    throw new OrchError(fault("conflict", named, PORT_HINT, details));
  }
}

/** Only warns, because the job may have had the port before the ingress was enabled. */
export async function hostPortWarnings(
  { services }: JobSpec,
  cluster: Reader,
): Promise<readonly ProblemView[]> {
  const wanted = services.flatMap(({ name, ports }) =>
    ports.flatMap((port) =>
      isIngress(port) || port.host === null ? [] : { name, port: `${port.host}/${port.protocol}` },
    ),
  );
  const settings = wanted.length === 0 ? null : await presentSettings(cluster);
  if (settings?.constraints.length !== 0) return [];
  return wanted.flatMap(({ name, port }) => {
    if (!proxyPorts(settings).includes(port)) return [];
    const message = `orch's ingress uses port ${port} on every node, so a task cannot get it on the same address`;
    return problemAt(`services.${name}.ports`, message, PORT_HINT);
  });
}

/** Has the nodes take the free ports of a job that was just stored, and warns of the others. */
export async function reclaimPorts(
  { name: job, services }: JobSpec,
  cluster: Pick<Cluster, "inspector" | "left">,
): Promise<readonly ProblemView[]> {
  if (services.every(({ ports, routes }) => ports.length === 0 && routes === undefined)) return [];
  const listeners = await cluster.inspector.reclaimPorts({ job }, cluster.left());
  const hint = "Stop that program and run this again, or use another port.";
  return listeners.flatMap(({ node, port, program }) =>
    problemAt(
      "",
      `orch does not answer port ${port} on ${node}, because ${program} listens on it`,
      hint,
    ),
  );
}

/** Null if the ingress was never enabled, or if a `deploy` token may not read its settings. */
async function presentSettings(cluster: Reader): Promise<IngressSettings | null> {
  const read = await cluster
    .read({ kind: "config", config: INGRESS_SETTINGS })
    .catch((error: unknown) => {
      if (!["not-found", "forbidden"].includes(faultOf(error).code)) throw error;
      return null;
    });
  if (read === null) return null;
  const { data } = z.object({ data: z.string() }).parse(read.body);
  return (
    ingressSettingsSchema.safeParse(parseJson(Buffer.from(data, "base64url").toString())).data ??
    null
  );
}
