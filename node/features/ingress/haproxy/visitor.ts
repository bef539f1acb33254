import type { ProxySetup } from "./setup.ts";

/* Who a request is from, and how the visitor has sent it. See decision 0113. */

/** HAProxy has no loops. Behind more trusted proxies, one of them counts as the client. */
const MAX_HOPS = 5;
/** A line of the configuration may have 64 words. */
const SUBNETS_PER_LINE = 50;
const OCTET = "(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])";

/**
 * The rules that set `txn.client` to the visitor's address, `txn.scheme` to `http` or `https`, and
 * `txn.port` to the port that the visitor has used. `scheme` and `port` are the frontend's own.
 */
export function visitorRules(setup: ProxySetup, scheme: "http" | "https", port: number): string {
  const { loadBalancers, trustedProxies } = setup;
  return [
    loadBalancers.length > 0
      ? `tcp-request connection expect-proxy layer4 if { src ${loadBalancers.join(" ")} }`
      : [],
    `http-request set-var(txn.scheme) str(${scheme})`,
    `http-request set-var(txn.port) int(${port})`,
    trustedProxies.length > 0 ? [trustRules(trustedProxies), addressRules(), schemeRules()] : [],
    "http-request set-var(txn.client) src",
  ]
    .flat(2)
    .join("\n      ");
}

function trustRules(subnets: readonly string[]): readonly string[] {
  const lines = Map.groupBy(subnets, (_, at) => Math.floor(at / SUBNETS_PER_LINE)).values();
  return [
    ...lines.map((some) => `acl from_proxy src ${some.join(" ")}`),
    // This runs after the PROXY protocol, and before a request changes `src`.
    "tcp-request session set-var(sess.trusted) bool(1) if from_proxy",
    "acl trusted var(sess.trusted) -m found",
    // Programs behind a CDN often read the address from these.
    "http-request del-header ^(cf.connecting.ip|true.client.ip|fastly.client.ip) -m reg if !trusted",
  ];
}

/**
 * Each proxy appends its own sender to X-Forwarded-For, and the visitor may have written the rest.
 * So `src` moves to the left while it is trusted, and stops at anything that is no address.
 */
function addressRules(): readonly string[] {
  const bare = [
    String.raw`regsub('"^\[(.*)\](:[0-9]+)?$"','"\1"')`,
    String.raw`regsub('"^(::ffff:)?([0-9]+[.][0-9.]+)(:[0-9]+)?$"','"\2"',i)`,
  ].join(",");
  const hops = Array.from({ length: MAX_HOPS }, (_, at) => [
    `http-request set-var(txn.sender) req.hdr(x-forwarded-for,${-1 - at}),${bare} if trusted { var(txn.hops,0) -m int ${at} } from_proxy`,
    `http-request set-var(txn.hops) int(${at + 1}) if trusted is_address is_ip`,
    "http-request set-src var(txn.sender) if trusted is_address is_ip",
    "http-request unset-var(txn.sender) if trusted",
  ]);
  return [
    `acl is_address var(txn.sender) -m reg '^(${OCTET}([.]${OCTET}){3}|[0-9A-Fa-f]*:[0-9A-Fa-f:]+)$'`,
    "acl is_ip var(txn.sender) -m ip 0.0.0.0/0 ::/0",
    // An open quote would make one value of the visitor's text and of what the proxy has appended.
    `http-request replace-header x-forwarded-for '^.*"(.*)' '?\\1' if trusted`,
    ...hops.flat(),
  ];
}

function schemeRules(): readonly string[] {
  const claim = "req.hdr(x-forwarded-proto,-1) -m str -i";
  return [
    `acl relayed ${claim} https wss http ws`,
    // The visitor has connected to the proxy, so this node's own ports say nothing.
    `http-request set-var(txn.scheme) str(https) if trusted { ${claim} https wss }`,
    `http-request set-var(txn.port) int(443) if trusted { ${claim} https wss }`,
    `http-request set-var(txn.scheme) str(http) if trusted { ${claim} http ws }`,
    `http-request set-var(txn.port) int(80) if trusted { ${claim} http ws }`,
    "http-request set-var(txn.port) req.fhdr(host),field(2,:) if trusted relayed { req.fhdr(host) -m reg ^[^:]*:[0-9]{1,5}$ }",
  ];
}
