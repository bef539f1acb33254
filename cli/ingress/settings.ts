import { isIPv6 } from "node:net";
import { domainToASCII } from "node:url";
import type { DnsSettings, IngressSettings } from "../../state/ingress/routes.ts";
import { LABEL_KEY } from "../../state/names.ts";
import { ingressSettingsSchema, MAX_TRUSTED_PROXIES } from "../../state/schemas/ingress/ingress.ts";
import { usageError } from "../errors.ts";
import { authorityName, LETS_ENCRYPT } from "./views.ts";
import { nodeId } from "../../state/ids.ts";

export interface EnableFlags {
  readonly install?: boolean;
  readonly agreeTos?: boolean;
  readonly email?: string;
  readonly acmeUrl?: string;
  readonly acmeRoot?: string;
  readonly dns?: string;
  readonly dnsSecret?: string;
  readonly dnsZone?: readonly string[];
  readonly dnsResolver?: readonly string[];
  readonly internalCa?: boolean;
  readonly ownCerts?: boolean;
  readonly label?: readonly string[];
  readonly allNodes?: boolean;
  readonly worker?: readonly string[];
  readonly httpPort?: string;
  readonly httpsPort?: string;
  readonly loadBalancer?: readonly string[];
  readonly trustedProxy?: readonly string[];
  readonly accessLog?: boolean;
  readonly reuseConnections?: boolean;
  readonly address?: string;
  readonly hook?: string;
}

type Authority = IngressSettings["authority"];

const CHOICES = [
  "Choose where certificates come from",
  "  --agree-tos    from Let's Encrypt, for domains that the internet can reach",
  "  --internal-ca  from the cluster itself, for private networks and for trying it out",
  "  --own-certs    only from you, with `orch cert add`",
].join("\n");

/** For each field of the settings: its flag, and what that flag takes. */
const FLAGS: Readonly<Record<string, readonly [flag: string, hint: string]>> = {
  constraints: ["--label", "Give up to 16 labels, each with a value of up to 256 characters."],
  workers: ["--worker", "Give up to 100 workers."],
  httpPort: ["--http-port", "Give a number from 1 to 65535."],
  httpsPort: ["--https-port", "Give a number from 1 to 65535."],
  loadBalancers: ["--load-balancer", "Give up to 32 addresses or subnets, such as 10.0.0.0/24."],
  trustedProxies: [
    "--trusted-proxy",
    `Give up to ${MAX_TRUSTED_PROXIES} addresses or subnets, such as 10.0.0.0/24. With /0, every visitor could forge an address.`,
  ],
  url: ["--acme-url", "Give the address of the ACME directory, which begins with https://."],
  email: ["--email", "Give one address, such as ops@example.com."],
  root: ["--acme-root", "Give a file with only the root certificate of the ACME directory."],
  provider: ["--dns", "Give a code that `lego dnshelp` lists, but not exec or manual."],
  secret: ["--dns-secret", "Give the name of a secret from `orch secret ls`."],
  zones: ["--dns-zone", "Give up to 100 domains, such as example.com."],
  resolvers: ["--dns-resolver", "Give up to 8 addresses, such as 1.1.1.1 or 10.0.0.2:5353."],
};

/**
 * Returns the settings after `orch ingress enable`. `root` is the content of --acme-root, and
 * `flags.worker` has ids. Throws OrchError `usage`.
 */
export function enabledSettings(
  old: IngressSettings | null,
  flags: EnableFlags,
  root: string | null,
): IngressSettings {
  const labels = flags.allNodes === true ? [] : flags.label;
  const trustedProxies = flags.trustedProxy ? subnetsOf(flags.trustedProxy) : old?.trustedProxies;
  const workers = flags.worker?.map(nodeId) ?? old?.workers ?? [];
  const reusesConnections = flags.reuseConnections ?? old?.reusesConnections;
  const settings: IngressSettings = {
    isEnabled: true,
    constraints: labels ? constraintsOf(labels) : (old?.constraints ?? []),
    httpPort: Number(flags.httpPort ?? old?.httpPort ?? 80),
    httpsPort: Number(flags.httpsPort ?? old?.httpsPort ?? 443),
    loadBalancers: (flags.loadBalancer ?? old?.loadBalancers ?? []).filter((it) => it !== "none"),
    authority: authorityOf(old?.authority, flags, root),
    ...((flags.accessLog ?? old?.hasAccessLog) === false && { hasAccessLog: false }),
    ...(trustedProxies !== undefined && trustedProxies.length > 0 && { trustedProxies }),
    ...(reusesConnections !== undefined && { reusesConnections }),
    ...(workers.length > 0 && { workers }),
  };
  const path = ingressSettingsSchema.safeParse(settings).error?.issues[0]?.path ?? [];
  const [wrong, hint] = path.flatMap((key) => FLAGS[String(key)] ?? []);
  const item = path[0] === "trustedProxies" ? trustedProxies?.[Number(path[1])] : undefined;
  const which = item ? ` ${JSON.stringify(item.slice(0, 60))}` : "";
  if (wrong !== undefined) throw usageError(`The value${which} of ${wrong} is not valid`, hint);
  if (settings.httpPort === settings.httpsPort) {
    const message = `HTTP and HTTPS cannot both use port ${settings.httpPort}`;
    throw usageError(message, "Change --http-port or --https-port.");
  }
  return settings;
}

/** A value may be a whole list, as a CDN publishes it. An empty one stays, and is refused. */
function subnetsOf(values: readonly string[]): readonly string[] {
  const words = values.flatMap((value) => value.trim().split(/[\s,]+/));
  return [...new Set(words)].filter((word) => word !== "none");
}

/** A node needs every key. Of several values for one key, it needs one. */
function constraintsOf(labels: readonly string[]): IngressSettings["constraints"] {
  const pairs = [...new Set(labels)].map((label) => {
    const [, key = "", value = ""] = /^([^=]+)=([^=].*)$/.exec(label) ?? [];
    if (LABEL_KEY.test(key)) return { key, value };
    throw usageError(`Invalid --label "${label}"`, "Write KEY=VALUE, such as edge=true.");
  });
  return Array.from(
    Map.groupBy(pairs, ({ key }) => key),
    ([key, group]) => ({
      attribute: `node.labels.${key}`,
      operator: group.length === 1 ? "==" : "in",
      value: group.map(({ value }) => value).join(","),
    }),
  );
}

function authorityOf(
  old: Authority | undefined,
  flags: EnableFlags,
  root: string | null,
): Authority {
  if (flags.internalCa === true) return { kind: "internal" };
  if (flags.ownCerts === true) return { kind: "none" };
  const aboutDns = flags.dns ?? flags.dnsSecret ?? flags.dnsZone ?? flags.dnsResolver;
  if ((flags.agreeTos ?? flags.email ?? flags.acmeUrl ?? aboutDns ?? root) === null) {
    if (old !== undefined) return old;
    throw usageError(CHOICES, "With --agree-tos you accept https://letsencrypt.org/repository/.");
  }
  const earlier = old?.kind === "acme" ? old : null;
  const url = flags.acmeUrl ?? earlier?.url ?? LETS_ENCRYPT;
  const known = earlier?.url === url ? earlier : null;
  if (known === null && flags.agreeTos !== true) {
    const message = `${authorityName(url)} issues certificates only if you agree to its terms`;
    throw usageError(message, "Read its terms of service, and then add --agree-tos.");
  }
  const email = flags.email ?? earlier?.email ?? "";
  const dns = dnsOf(earlier?.dns, flags);
  return {
    kind: "acme",
    url,
    email: email || null,
    root: root ?? known?.root ?? null,
    ...(dns && { dns }),
  };
}

function dnsOf(old: DnsSettings | undefined, flags: EnableFlags): DnsSettings | null {
  const provider = flags.dns ?? old?.provider ?? "none";
  if (provider === "none") {
    if ((flags.dnsSecret ?? flags.dnsZone ?? flags.dnsResolver) === undefined) return null;
    const message = "--dns-secret, --dns-zone and --dns-resolver need a DNS provider";
    throw usageError(message, "Add --dns PROVIDER, with a code that `lego dnshelp` lists.");
  }
  const secret = flags.dnsSecret ?? old?.secret;
  if (secret === undefined) {
    const hint =
      "Store lego's variables with `orch secret set dns FILE`, and add --dns-secret dns.";
    throw usageError("--dns needs the credentials of the provider", hint);
  }
  const zones = flags.dnsZone?.filter((zone) => zone !== "none");
  const resolvers = flags.dnsResolver?.filter((resolver) => resolver !== "none");
  return {
    provider,
    secret,
    resolvers: resolvers?.map(withPort) ?? old?.resolvers ?? [],
    zones: zones?.map((zone) => domainToASCII(zone.replace(/\.$/, ""))) ?? old?.zones ?? [],
  };
}

function withPort(address: string): string {
  if (isIPv6(address)) return `[${address}]:53`;
  return address.includes(":") ? address : `${address}:53`;
}
