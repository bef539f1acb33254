import { keysOf } from "../../lib/collections.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import { isPlain, plain } from "../../lib/plain.ts";
import { rangeText } from "../../lib/net/port-ranges.ts";
import { type Route, routeName } from "../ingress/routes.ts";
import { covers, isDomain, isWildcard } from "../names.ts";
import { fitsPattern, type Token } from "../tokens.ts";
import { predates } from "../replay-rules.ts";

/* The syntax of grants, `KIND` or `KIND=VALUE`, and what each one permits. See decision 0121. */

interface Kind {
  /** Null if the grant has no value. */
  readonly value: { readonly example: string; readonly fits: (text: string) => boolean } | null;
  /** Whether the other services of a job could borrow it, over a network or a volume. */
  readonly isPower: boolean;
}

const MAX_VALUE_CHARACTERS = 480;
const READ_ONLY = ":ro";

/** Lets a token restore and delete the snapshots of its jobs. */
export const SNAPSHOTS_GRANT = "snapshots";
/** Lets a token look after the data and the visitors of its jobs. */
export const SITE_GRANT = "site";
/** Lets a token change the variables of its jobs. */
export const VARIABLES_GRANT = "variables";
/** Lets a token build on a node. */
export const BUILD_GRANT = "build";
const LEVEL_5_GRANTS: readonly string[] = [VARIABLES_GRANT, BUILD_GRANT];
const LEVEL_4_GRANTS: readonly string[] = [SNAPSHOTS_GRANT, SITE_GRANT];

const FLAG: Kind = { value: null, isPower: true };
const NAMES = /^[\w.*-]+$/;
const LOWER_NAMES = /^[a-z\d_.*-]+$/;

const KINDS = {
  privileged: FLAG,
  process: FLAG,
  "docker-socket": FLAG,
  priority: FLAG,
  [SNAPSHOTS_GRANT]: { value: null, isPower: false },
  [SITE_GRANT]: { value: null, isPower: false },
  [VARIABLES_GRANT]: { value: null, isPower: false },
  [BUILD_GRANT]: { value: null, isPower: false },
  capability: kind("NET_ADMIN", true, /^(?!CAP_)[A-Z_*]+$/),
  device: kind("/dev/dri/*", true, /^[\w./:=*-]+$/),
  driver: kind("nfs", true, /^[\w./:*-]+$/),
  "host-path": kind("/srv/shop", true, { test: isPathValue }),
  secret: kind("db_password", true, NAMES),
  config: kind("nginx.conf", true, NAMES),
  volume: kind("media", true, NAMES),
  network: kind("proxy", true, NAMES),
  domain: kind("shop.example.com", false, { test: isDomainValue }),
  port: kind("8080", false, { test: (text) => portsIn(text) !== null }),
  alias: kind("api.internal", false, LOWER_NAMES),
  label: kind("traefik.*", false, LOWER_NAMES),
  image: kind("ghcr.io/acme/*", false, /^(?:[a-z\d.*[\]:-]+\/)?[a-z\d_./*-]+$/),
} as const satisfies Readonly<Record<string, Kind>>;

type KindName = keyof typeof KINDS;
type Flag = "privileged" | "process" | "docker-socket" | "priority";
type Right = "snapshots" | "site" | "variables" | "build";
type Named = Exclude<KindName, Flag | Right | "host-path" | "domain" | "port">;

function kind(example: string, isPower: boolean, form: Pick<RegExp, "test">): Kind {
  return { value: { example, fits: (text) => form.test(text) }, isPower };
}

function isPathValue(text: string): boolean {
  const path = withoutAccess(text);
  return path === "/" || (isPlain(path) && /^(?:\/(?!\.\.?(?:\/|$))[^/:{]+)+$/.test(path));
}

function withoutAccess(value: string): string {
  return value.endsWith(READ_ONLY) ? value.slice(0, -READ_ONLY.length) : value;
}

function isDomainValue(text: string): boolean {
  const [, domain = ""] = /^([^/]+)(?:\/[\w.~%@:+=-]+)*$/.exec(text) ?? [];
  return domain === "*" || isDomain(domain) || isWildcard(domain);
}

function portsIn(text: string): readonly [first: number, last: number] | null {
  const [, from, to = from] = /^([1-9]\d*)(?:-([1-9]\d*))?$/.exec(text) ?? [];
  const [first, last] = [Number(from), Number(to)];
  return first <= last && last <= 65_535 ? [first, last] : null;
}

/** Returns why a text is no grant, or null if it is one. */
export function grantFault(text: string, featureLevel = Infinity): Fault | null {
  const kinds = keysOf(KINDS)
    .filter((each) => !predates(featureLevel, "site-grants") || !LEVEL_4_GRANTS.includes(each))
    .filter((each) => featureLevel >= 5 || !LEVEL_5_GRANTS.includes(each));
  const [, word, value] = /^([^=]*)(?:=(.*))?$/s.exec(text) ?? [];
  const name = kinds.find((each) => each === word);
  const refusal = (hint: string): Fault =>
    fault("invalid", `"${plain(text)}" is not a grant`, hint, { grant: text });
  if (name === undefined) return refusal(`The kinds are ${kinds.join(", ")}.`);
  const form = KINDS[name].value;
  if (form === null) return value === undefined ? null : refusal(`Write ${name} without a value.`);
  const fits = value !== undefined && value.length <= MAX_VALUE_CHARACTERS && form.fits(value);
  return fits ? null : refusal(`Write it like ${name}=${form.example}.`);
}

/** Something that a job may have only with a grant. */
export interface Need {
  /** The narrowest grant that permits it. */
  readonly grant: string;
  /** See `Kind`. */
  readonly isPower: boolean;
  readonly isMetBy: (grants: readonly string[]) => boolean;
}

export function flagNeed(name: Flag): Need {
  return { grant: name, isPower: true, isMetBy: (grants) => grants.includes(name) };
}

export const PRIVILEGED: Need = flagNeed("privileged");

/** Returns why the token may not do `what`, or null if it has the grant `site`. */
export function siteFault(token: Pick<Token, "name" | "grants">, what: string): Fault | null {
  return rightFault(token, SITE_GRANT, what);
}

export function rightFault(
  token: Pick<Token, "name" | "grants">,
  right: Right,
  what: string,
): Fault | null {
  if (token.grants.includes(right)) return null;
  const hint = `An admin can make a token that may, by adding \`--allow ${right}\` to \`orch token create\`.`;
  const message = `The token "${token.name}" lacks the grant ${right}, which it needs to ${what}`;
  return fault("forbidden", message, hint, { token: token.name, grants: [right] });
}

/** See `Kind`. */
export function grantsPower(grant: string): boolean {
  return Object.entries(KINDS).some(([name, each]) => each.isPower && grant.split("=")[0] === name);
}

/** What no grant can name needs the highest one. */
function need(name: KindName, value: string, isMet: (values: readonly string[]) => boolean): Need {
  const prefix = `${name}=`;
  if (grantFault(prefix + value) !== null) return PRIVILEGED;
  const valuesIn = (grants: readonly string[]): readonly string[] =>
    grants.flatMap((each) => (each.startsWith(prefix) ? each.slice(prefix.length) : []));
  return {
    grant: prefix + value,
    isPower: KINDS[name].isPower,
    isMetBy: (grants) => isMet(valuesIn(grants)),
  };
}

/** A `*` in `value` stands for an unknown text, so only a `*` in the grant covers it. */
export function nameNeed(name: Named, value: string): Need {
  return need(name, value, (patterns) => patterns.some((each) => fitsPattern(each, value)));
}

/**
 * A grant does not cover what is below its path. A task could leave a symbolic link there, and the
 * engine would follow it when the next task mounts it.
 */
export function pathNeed(source: string, isReadOnly: boolean): Need {
  const parts = source.split("/").filter((part) => part !== "" && part !== ".");
  if (!source.startsWith("/") || source.includes(":")) return PRIVILEGED;
  const fits = (value: string): boolean => {
    const patterns = withoutAccess(value).split("/").filter(Boolean);
    if (!isReadOnly && value.endsWith(READ_ONLY)) return false;
    return (
      patterns.length === parts.length &&
      patterns.every((pattern, i) => fitsPattern(pattern, parts[i] ?? ""))
    );
  };
  const wanted = `/${parts.join("/")}${isReadOnly ? READ_ONLY : ""}`;
  return need("host-path", wanted, (values) => values.some(fits));
}

/** The need of a path that the grant `site` covers too. */
export function orSite(path: Need): Need {
  if (path === PRIVILEGED) return path;
  const isMetBy = (grants: readonly string[]): boolean =>
    grants.includes(SITE_GRANT) || path.isMetBy(grants);
  return { ...path, grant: SITE_GRANT, isMetBy };
}

export function portNeed(first: number, last: number): Need {
  return need("port", rangeText(first, last - first + 1), (values) => {
    const ranges = values.map(portsIn).filter((range) => range !== null);
    let next = first;
    for (const [from, to] of ranges.toSorted(([a], [b]) => a - b))
      if (from <= next) next = Math.max(next, to + 1);
    return next > last;
  });
}

/** `isShared`: another job serves the domain, so that only a grant with its own name counts. */
export function routeNeed(route: Pick<Route, "domain" | "path">, isShared: boolean): Need {
  const fits = (value: string): boolean => {
    const [domain = ""] = value.split("/");
    const isWide = !isShared && (domain === "*" || covers(domain, route.domain));
    const isBelow = `${route.path}/`.startsWith(`${value.slice(domain.length)}/`);
    return (domain === route.domain || isWide) && isBelow;
  };
  return need("domain", isShared ? routeName(route) : route.domain, (values) => values.some(fits));
}
