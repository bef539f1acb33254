import { bcryptCost } from "../../../../state/ingress/logins.ts";
import type { Guards } from "../guards/offer.ts";
import { rateRules } from "./logging.ts";
import { NO_CERTIFICATE } from "./maps.ts";
import { MAPPED, NO_VALUE, OUTAGE_PAGE } from "./option-maps.ts";
import { entryField, hasOption as has } from "./route-options.ts";
import { ifLogged, type ProxySetup, text } from "./setup.ts";
import { plainPathRules } from "./spellings.ts";

/* How HAProxy applies guards, redirects, headers and stripped prefixes. See decision 0114. */

/** HAProxy needs a rule for each name of a header. These have one always, and so need no reload. */
export const USUAL_HEADERS: readonly string[] = [
  "access-control-allow-credentials access-control-allow-headers access-control-allow-methods",
  "access-control-allow-origin access-control-expose-headers access-control-max-age cache-control",
  "content-security-policy content-security-policy-report-only cross-origin-embedder-policy",
  "cross-origin-opener-policy cross-origin-resource-policy permissions-policy referrer-policy",
  "server strict-transport-security vary x-content-type-options x-frame-options",
  "x-permitted-cross-domain-policies x-powered-by x-robots-tag x-xss-protection",
].flatMap((line) => line.split(" "));

const NAME = entryField("name");
const REFUSALS: Readonly<Record<number, string>> = {
  400: text("This path has more than one meaning."),
  401: `${text("This address needs a password.")} hdr www-authenticate "Basic realm=\\"%[${NAME}]\\", charset=\\"UTF-8\\""`,
  403: text("You may not use this address."),
  429: `${text("There were too many wrong passwords. Try again.")} hdr retry-after 1`,
  503: text("This address is closed, because the proxy lacks its passwords."),
};

/** Each backend that reaches the tasks of a route with options needs these. */
export function routeRules(setup: ProxySetup): string {
  const refusals = Object.entries(REFUSALS).map(
    ([status, rest]) =>
      `http-request return status ${status} ${rest} if { var(txn.answer) -m int ${status} }`,
  );
  return [
    "acl answered var(txn.answer) -m found",
    ...spellingRules(),
    ...allowRules(),
    ...passwordRules(setup),
    answer(308, has("redirect")),
    ifLogged(setup, rateRules("http-request", "answered")),
    ...refusals,
    ...redirectRules(setup),
    ...forwardRules(),
    ...[...USUAL_HEADERS, ...(setup.headerNames ?? [])].flatMap(headerRules),
  ].join("\n      ");
}

/** The first answer counts. */
function answer(status: number, condition: string): string {
  return `http-request set-var(txn.answer) int(${status}) if ${condition} !answered`;
}

function spellingRules(): readonly string[] {
  const strict = has("strict");
  const guard = "var(txn.domain),concat(/,txn.hex),map_beg_int(guards.map,0)";
  return [
    plainPathRules(strict),
    answer(400, `${strict} !{ var(txn.plain) -m found }`),
    `http-request set-var(txn.hex) var(txn.plain),bytes(0,256),hex if ${strict}`,
    `http-request set-var(txn.depth) ${entryField("depth")},add(0) if ${strict}`,
    answer(403, `${strict} !{ ${guard},sub(txn.depth) -m int le 0 }`),
  ];
}

/** `txn.client` must be an address, not a text. `ipmask` would take 6to4 addresses for IPv4. */
function allowRules(): readonly string[] {
  const allow = has("allow");
  const key = `${NAME},concat(|,txn.digits),concat(|,txn.address)`;
  return [
    `http-request set-var(txn.address) var(txn.client),hex,regsub(^${MAPPED},) if ${allow}`,
    `http-request set-var(txn.digits) var(txn.address),length if ${allow}`,
    answer(403, `${allow} !{ ${key},map_beg(subnets.map) -m found }`),
  ];
}

/** A login counts if its digest is in the map. HAProxy adds those that it has checked by bcrypt. */
function passwordRules({ userlists = [] }: ProxySetup): readonly string[] {
  const password = has("password");
  const digest = "var(txn.stamp),concat(:,txn.user),concat(:,txn.sha),sha2(256),hex";
  return [
    "acl admitted var(txn.login),map(logins.map) -m found",
    `http-request set-var(txn.stamp) ${entryField("secret")},map(logins.map) if ${password}`,
    answer(503, `${password} !{ var(txn.stamp) -m found }`),
    `http-request set-var(txn.user) http_auth_user if ${password}`,
    `http-request set-var(txn.sha) http_auth_pass,sha1,base64 if ${password}`,
    `http-request set-var(txn.login) ${digest} if { var(txn.sha) -m found }`,
    ...userlists.flatMap(bcryptRules),
    answer(401, `${password} !admitted`),
  ];
}

/** A pause for each user would let a guesser who knows many names block a thread. */
const PAUSE_GROUPS = 4;

/** A wrong password pauses the checks for its user's group. Other names cost no check. */
function bcryptRules({ stamp, bcrypt }: Guards["secrets"][number]): readonly string[] {
  return [...Map.groupBy(bcrypt, (_, i) => i % PAUSE_GROUPS)].flatMap(([group, logins]) => {
    const users = logins.map(([user]) => user).join(" ");
    const isDue = `{ var(txn.stamp) -m str ${stamp} } { var(txn.user) -m str ${users} } { var(txn.login) -m found } !admitted !answered`;
    const wrong = `proc.wrong_${stamp}_${group}`;
    // The wrong passwords of a group then take about 6 % of a thread.
    const pauseMs = 2 ** Math.max(...logins.map(([, hash]) => bcryptCost(hash)));
    return [
      answer(429, `${isDue} { date(0,ms),sub(${wrong}) -m int 0:${pauseMs} }`),
      `http-request set-map(logins.map) %[var(txn.login)] 1 if ${isDue} { http_auth(${stamp}) }`,
      `http-request set-var(${wrong}) date(0,ms) if ${isDue}`,
    ];
  });
}

/** The sections that the rules for bcrypt refer to. The plan's schema lets no line need quotes. */
export function userlistSections({ userlists = [] }: ProxySetup): string {
  const lines = userlists.flatMap(({ stamp, bcrypt }) => [
    `userlist ${stamp}`,
    ...bcrypt.map(([user, hash]) => `  user ${user} password ${hash}`),
  ]);
  return `\n${lines.map((line) => `    ${line}\n`).join("")}`;
}

/**
 * The visitor keeps the scheme and the port, which may be that of a load balancer. But a target
 * with only plain HTTP has no certificate. If the route has none either, a tunnel serves both.
 */
function redirectRules({ httpPort }: ProxySetup): readonly string[] {
  const [redirect, target] = [has("redirect"), entryField("redirect")];
  const prefix = "http-request redirect code 308 prefix";
  const isPlain = "{ var(txn.to),concat(,txn.path,/),map_beg(routes.map) -m sub ,plain_http, }";
  const losesTls = `{ var(txn.scheme) -m str https } ${uncertified("txn.to")} !${uncertified("txn.domain")}`;
  return [
    `http-request set-var(txn.to) ${target} if ${redirect}`,
    `http-request set-var(txn.to) var(txn.to),regsub(^[^.]+,*) if ${redirect} !{ var(txn.to),map(domains.map) -m found }`,
    `${prefix} http://%[${target}]${httpPort === 80 ? "" : `:${httpPort}`} if ${redirect} ${isPlain} ${losesTls}`,
    `${prefix} %[var(txn.scheme)]://%[${target}]%[req.fhdr(host),regsub(^[^:]*,)] if ${redirect}`,
  ];
}

function uncertified(variable: string): string {
  return `{ var(${variable}),map(domains.map) -m str ${NO_CERTIFICATE} }`;
}

function forwardRules(): readonly string[] {
  const path = entryField("path");
  // The expression finds the prefix again after the bar. A path with `//` would begin with a host.
  const stripped = String.raw`${path},concat(|,txn.path),regsub("^([^|]*)[|]\\1[/\\\\]*",/)`;
  return [
    // Some programs prefer these headers to the path.
    `http-request del-header ^x.(original|rewrite).url$ -m reg if ${has("strict")}`,
    `http-request set-header x-forwarded-route %[${NAME}] if ${has("allow")} || ${has("password")}`,
    `http-request set-header x-forwarded-user %[var(txn.user)] if ${has("password")}`,
    `http-request del-header authorization if ${has("password")}`,
    `http-request set-header x-forwarded-prefix %[${path}] if ${has("strip")}`,
    `http-request set-path '%[${stripped}]' if ${has("strip")}`,
  ];
}

function headerRules(name: string): readonly string[] {
  const value = `${NAME},concat(|${name}),map(headers.map)`;
  return [
    `http-after-response del-header ${name} if ${has("headers")} { ${value} -m found }`,
    `http-after-response add-header ${name} %[${value},ub64dec] if ${has("headers")} { ${value} -m len gt ${NO_VALUE.length} }`,
  ];
}

/** The content of an answer that is the route's page for outages, or else this sentence. */
export function outagePage(sentence: string): string {
  const usual = Buffer.from(sentence).toString("base64url");
  return `content-type text/plain lf-string "%[var(txn.route,none),concat(|${OUTAGE_PAGE}),map(headers.map,${usual}),ub64dec]\\n"`;
}

/** These follow the refusals, and give that page its type. */
export function outageRules(): string {
  return `http-request set-var(txn.page) bool(1) if ${has("page")}
      http-response unset-var(txn.page)
      http-after-response set-header content-type "text/html; charset=utf-8" if { var(txn.page) -m found } { status 502 503 }`;
}
