/*
 * The options that Traefik 3.7 takes from labels. Traefik rejects the whole answer of a provider if
 * one option is unknown or has a wrong value, so orch passes on only what this table allows.
 */

export const VALUES = {
  text: { pattern: /^/, expected: "text" },
  flag: { pattern: /^(?:[01tTfF]|[tT]rue|TRUE|[fF]alse|FALSE)$/, expected: "true or false" },
  number: { pattern: /^-?(?:0|[1-9]\d{0,17})$/, expected: "a whole number" },
  duration: {
    pattern: /^-?(?:\d{1,9}|(?:\d{1,9}[nuµm]?s|\d{1,5}(?:\.\d+)?(?:ms|[smh])){1,4})$/,
    expected: "a duration such as 10s",
  },
} as const;

/**
 * Option names are in lower case. `*` stands for a name that the user chooses, `[]` for an index,
 * and the empty name for a value of the section itself. Below `free`, everything is allowed.
 */
export interface Section {
  readonly [name: string]: Option;
}
export type Option = Section | keyof typeof VALUES | "free";

function all(option: Option, names: string): Section {
  return Object.fromEntries(names.split(/\s+/).map((name) => [name.toLowerCase(), option]));
}

const texts = (names: string): Section => all("text", names);
const flags = (names: string): Section => all("flag", names);
const numbers = (names: string): Section => all("number", names);
const durations = (names: string): Section => all("duration", names);
/** Traefik splits a text at its commas. */
const lists = (names: string): Section => all({ "": "text", "[]": "text" }, names);
const named = (option: Option): Section => ({ "*": option });
const SWITCH: Section = { "": "flag" };

const domain = { ...texts("main"), ...lists("sans") };
const tls = { ...SWITCH, ...texts("options certResolver"), domains: { "[]": domain } };
const clientTls = { ...texts("ca cert key"), ...flags("insecureSkipVerify") };
const ipstrategy = { ...numbers("depth ipv6Subnet"), ...lists("excludedIPs") };
const allowList = { ...lists("sourceRange"), ipstrategy: { ...SWITCH, ...ipstrategy } };
const sourcecriterion = { ipstrategy, ...texts("requestHeaderName"), ...flags("requestHost") };
const checkTimes = durations("interval unhealthyInterval timeout");
const issuer = flags(`country province locality organization commonName serialNumber
  domainComponent`);
const router = {
  ...lists("entryPoints middlewares"),
  ...texts("service rule ruleSyntax"),
  ...numbers("priority"),
};

const headers: Section = {
  ...all(named("text"), "customRequestHeaders customResponseHeaders sslProxyHeaders"),
  ...lists(`accessControlAllowHeaders accessControlAllowMethods accessControlAllowOriginList
    accessControlAllowOriginListRegex accessControlExposeHeaders allowedHosts hostsProxyHeaders`),
  ...numbers("accessControlMaxAge stsSeconds"),
  ...flags(`accessControlAllowCredentials addVaryHeader stsIncludeSubdomains stsPreload
    forceSTSHeader frameDeny contentTypeNosniff browserXssFilter isDevelopment sslRedirect
    sslTemporaryRedirect sslForceHost`),
  ...texts(`customFrameOptionsValue customBrowserXSSValue contentSecurityPolicy publicKey
    contentSecurityPolicyReportOnly referrerPolicy permissionsPolicy featurePolicy sslHost`),
};

const middleware: Section = {
  ...all(
    { ...lists("users"), ...texts("usersFile realm headerField"), ...flags("removeHeader") },
    "basicAuth digestAuth",
  ),
  addprefix: texts("prefix"),
  buffering: {
    ...numbers("maxRequestBodyBytes memRequestBodyBytes maxResponseBodyBytes memResponseBodyBytes"),
    retryexpression: "text",
  },
  chain: lists("middlewares"),
  circuitbreaker: {
    ...durations("checkPeriod fallbackDuration recoveryDuration"),
    expression: "text",
    responsecode: "number",
  },
  compress: {
    ...SWITCH,
    ...lists("excludedContentTypes includedContentTypes encodings"),
    minresponsebodybytes: "number",
    defaultencoding: "text",
  },
  contenttype: { ...SWITCH, autodetect: "flag" },
  encodedcharacters: flags(`allowEncodedSlash allowEncodedBackSlash allowEncodedNullCharacter
    allowEncodedSemicolon allowEncodedPercent allowEncodedQuestionMark allowEncodedHash`),
  errors: {
    ...lists("status errorRequestHeaders"),
    ...texts("service query"),
    statusrewrites: named("number"),
  },
  forwardauth: {
    ...texts("address authResponseHeadersRegex headerField authSigninURL"),
    ...flags("trustForwardHeader forwardBody preserveLocationHeader preserveRequestMethod"),
    ...lists("authResponseHeaders authRequestHeaders addAuthCookiesToResponse"),
    ...numbers("maxResponseBodySize maxBodySize"),
    tls: { ...clientTls, caoptional: "flag" },
  },
  grpcweb: lists("allowOrigins"),
  headers,
  inflightreq: { amount: "number", sourcecriterion },
  ipallowlist: { ...allowList, rejectstatuscode: "number" },
  ipwhitelist: allowList,
  passtlsclientcert: {
    pem: "flag",
    info: {
      ...flags("notAfter notBefore sans serialNumber"),
      issuer,
      subject: { ...issuer, organizationalunit: "flag" },
    },
  },
  plugin: named(named("free")),
  ratelimit: {
    ...numbers("average burst"),
    period: "duration",
    sourcecriterion,
    redis: {
      ...lists("endpoints"),
      ...texts("username password"),
      ...numbers("db poolSize minIdleConns maxActiveConns"),
      ...durations("readTimeout writeTimeout dialTimeout"),
      tls: clientTls,
    },
  },
  redirectregex: { ...texts("regex replacement"), permanent: "flag" },
  redirectscheme: { ...texts("scheme port"), permanent: "flag" },
  replacepath: texts("path"),
  replacepathregex: texts("regex replacement"),
  retry: {
    ...numbers("attempts maxRequestBodyBytes"),
    ...durations("timeout initialInterval"),
    ...lists("status"),
    ...flags("disableRetryOnNetworkError retryNonIdempotentMethod"),
  },
  stripprefix: { ...lists("prefixes"), forceslash: "flag" },
  stripprefixregex: lists("regex"),
};

const httpBalancer: Section = {
  ...texts("strategy serversTransport"),
  server: { ...texts("url scheme"), ...numbers("port weight"), preservepath: "flag" },
  sticky: {
    ...SWITCH,
    cookie: {
      ...SWITCH,
      ...texts("name sameSite path domain"),
      ...flags("secure httpOnly"),
      maxage: "number",
    },
  },
  healthcheck: {
    ...checkTimes,
    ...texts("scheme mode path method hostname"),
    ...numbers("status port"),
    followredirects: "flag",
    headers: named("text"),
  },
  passivehealthcheck: { failurewindow: "duration", maxfailedattempts: "number" },
  passhostheader: "flag",
  responseforwarding: durations("flushInterval"),
};

const tcpBalancer: Section = {
  server: { port: "number", tls: "flag" },
  serverstransport: "text",
  proxyprotocol: { ...SWITCH, version: "number" },
  terminationdelay: "number",
  healthcheck: { ...SWITCH, ...checkTimes, ...texts("send expect"), port: "number" },
};

export const OPTIONS: Section = {
  enable: "flag",
  http: {
    routers: named({
      ...router,
      tls,
      observability: { ...flags("accessLogs metrics tracing"), traceverbosity: "text" },
    }),
    services: named({ ...lists("middlewares"), loadbalancer: httpBalancer }),
    middlewares: named(middleware),
  },
  tcp: {
    routers: named({ ...router, tls: { ...tls, passthrough: "flag" } }),
    services: named({ loadbalancer: tcpBalancer }),
    middlewares: named({
      ...all(lists("sourceRange"), "ipAllowList ipWhiteList"),
      inflightconn: numbers("amount"),
    }),
  },
  udp: {
    routers: named({ ...lists("entryPoints"), service: "text" }),
    services: named({ loadbalancer: { server: numbers("port") } }),
  },
  tls: { stores: named({ defaultgeneratedcert: { resolver: "text", domain } }) },
};
