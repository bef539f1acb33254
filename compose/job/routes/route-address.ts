import { isDomain, isWildcard } from "../../../state/names.ts";
import { MAX_PATH_CHARACTERS, routeSchema } from "../../../state/schemas/ingress/ingress.ts";
import { quote } from "../../document/tree.ts";
import { bad, ok, type Parsed } from "../reading.ts";

/* Users copy domains and paths from a browser. They are stored as a browser sends them. */

const EXAMPLE = "Write a domain such as shop.example.com, or shop.example.com/api.";
const VARIABLE = "If it comes from a variable, set that variable.";
/** The proxies answer these paths themselves. */
const RESERVED = /^\/\.well-known\/(?:orch|acme-challenge)(?=\/|$)/;

/** Parses `shop.example.com` or `shop.example.com/api`. The path is `/` if there is none. */
export function parseAddress(text: string): Parsed<{ domain: string; path: string }> {
  const bare = text.replace(/^https:\/\//i, "");
  if (/^[a-z]+:\/\//i.test(bare)) {
    const hint = "Write only the domain. For HTTP, write {name: DOMAIN, plain_http: true}.";
    return bad(`${quote(text)} must not begin with a scheme other than https://`, hint);
  }
  if (/[\s,;]/.test(bare)) {
    const hint = "Write several domains as a list, and a space in a path as %20.";
    return bad(`${quote(text)} must not contain spaces, commas, semicolons or line ends`, hint);
  }
  if (bare.startsWith("/"))
    return bad(`${quote(text)} is a path without a domain`, `${EXAMPLE} ${VARIABLE}`);
  const end = bare.search(/[/?#]|$/);
  const domain = parseDomain(bare.slice(0, end));
  if (domain.kind === "bad") return domain;
  const path = parsePath(bare.slice(end));
  return path.kind === "bad" ? path : ok({ domain: domain.value, path: path.value });
}

function parseDomain(text: string): Parsed<string> {
  if (text === "") return bad("the domain is empty", `${VARIABLE} For no domain, write [].`);
  if (text.includes("*")) return parseWildcard(text);
  const [, name, port] = /^([^:]+):(\d+)$/.exec(text) ?? [];
  if (name !== undefined) {
    const hint = `To choose the port of the container, write {name: ${name}, port: ${port}}.`;
    return bad(`${quote(text)} must not have a port`, hint);
  }
  // Otherwise `shop.${BASE}` without the variable would become the valid domain `shop`.
  if (/^\.|\.\.|^[^.]*\.$/.test(text))
    return bad(`${quote(text)} has an empty part`, `${EXAMPLE} ${VARIABLE}`);
  // The parser of URLs would take these characters apart or decode them.
  const host = /[@%\\\p{Cc}]/u.test(text) ? "" : (URL.parse(`https://${text}`)?.host ?? "");
  if (/^(?:[\d.]+|\[.*\])$/.test(host) || /^[\da-f]*:[\da-f]*:[\da-f:]*$/i.test(text))
    return bad(`${quote(text)} is an IP address`, `${EXAMPLE} For an address, use \`ports\`.`);
  const domain = host.replace(/\.$/, "");
  if (isDomain(domain) && !text.includes(":")) return ok(domain);
  const rule = "Its parts have up to 63 letters, digits and dashes.";
  return bad(`${quote(text)} is not a domain`, `${EXAMPLE} ${rule}`);
}

function parseWildcard(text: string): Parsed<string> {
  const hint = "Write it as *.example.com. The star stands for one whole part, at the beginning.";
  const refusal = bad(`${quote(text)} is not a wildcard that a route can have`, hint);
  if (!/^\*\.[^*]+$/.test(text)) return refusal;
  const base = parseDomain(text.slice(2));
  if (base.kind === "bad") return base;
  return isWildcard(`*.${base.value}`) ? ok(`*.${base.value}`) : refusal;
}

/** Parses the path of a route. Its first and its last slash are optional. */
export function parsePath(text: string): Parsed<string> {
  const refused = (why: string, hint: string): Parsed<never> =>
    bad(`the path ${quote(text)} ${why}`, hint);
  if (/[?#]/.test(text))
    return refused("must not have a query or a fragment", "Remove the part from ? or # on.");
  if (text.includes("*"))
    return refused("must not have a wildcard", "Write /api, which includes all paths below it.");
  const path = `/${text.replaceAll(/^\/|\/$/g, "")}`
    .normalize()
    .toWellFormed()
    .replaceAll(/[^\p{ASCII}\s\p{C}]/gu, encodeURIComponent)
    .replaceAll(/%[\da-f]{2}/gi, canonical);
  if (path.length > MAX_PATH_CHARACTERS)
    return refused(`has more than ${MAX_PATH_CHARACTERS} characters`, "Choose a shorter one.");
  if (path !== "/" && /\/\.{0,2}(?:\/|$)/.test(path))
    return refused("must not have . or .. or nothing between slashes", "Write it as /api/v2.");
  if (/%(?![\dA-F]{2})/.test(path) || !routeSchema.shape.path.safeParse(path).success) {
    const hint = "Use letters, digits and . _ ~ @ : + = -, and write other characters as %20.";
    return refused("has a character that a route cannot have", hint);
  }
  const [reserved] = RESERVED.exec(path) ?? [];
  return reserved === undefined
    ? ok(path)
    : refused("is answered by orch itself", `Choose a path outside of ${reserved}.`);
}

/** Gives an escape such as `%c3` or `%2e` its usual form (RFC 3986, section 6.2.2). */
function canonical(escape: string): string {
  const character = String.fromCodePoint(Number.parseInt(escape.slice(1), 16));
  return /[\w.~-]/.test(character) ? character : escape.toUpperCase();
}
