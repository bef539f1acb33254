import { fault, OrchError } from "../../../../lib/errors.ts";
import { plain } from "../../../../lib/plain.ts";
import { HAS_STRAY, STRAY, STRAY_HINT } from "../../../../lib/typed-text.ts";
import type { DnsSettings } from "../../../../state/ingress/routes.ts";

/* The text that goes to lego, and the text that comes from it. */

/** Shorter values, such as a number of seconds, are no credentials. */
const MIN_HIDDEN_CHARACTERS = 5;
const MAX_ERROR_CHARACTERS = 400;
/** Let's Encrypt caches no record for longer. */
const MAX_CACHED_S = 60;
/** Variables that lego's help of a provider does not list. */
const GENERAL = ["HTTPS_PROXY", "NO_PROXY", "LEGO_DISABLE_CNAME_SUPPORT"];
/** A file of the node may hold other secrets, and some configuration files name programs. */
const NAMES_A_FILE = /_(?:FILE|PATH|LOCATION|EDGERC)$|^GOOGLE_APPLICATION_CREDENTIALS$/;

export type Variables = Readonly<Record<string, string>>;

/**
 * Reads the lines of the secret, which may set only the provider's variables. `help` is the output
 * of `lego dnshelp`. Throws OrchError `invalid`, which quotes nothing that could be a credential.
 */
export function variablesOf(text: string, help: string, dns: DnsSettings): Variables {
  const listed = Array.from(help.matchAll(/^\s*- "([A-Z][A-Z\d_]*)"/gm), ([, name = ""]) => name);
  const known = listed.filter((name) => !NAMES_A_FILE.test(name));
  // lego still takes earlier names, such as RFC2136_TTL, when its help no longer lists them.
  const prefix = `${dns.provider.toUpperCase().replaceAll("-", "_")}_`;
  const hint = `Write NAME=VALUE on each line. For ${dns.provider}, the names are ${known.join(", ")}.`;
  const entries = text.split("\n").flatMap((line, index) => {
    if (/^\s*(?:#|$)/.test(line)) return [];
    const where = `Line ${index + 1} of the secret "${dns.secret}"`;
    if (line.includes(STRAY))
      throw new OrchError(fault("invalid", `${where} ${HAS_STRAY}`, STRAY_HINT));
    const [, name = "", value = ""] = /^(?:export\s+)?(\w+)=([^\0]*)$/.exec(line.trim()) ?? [];
    const isOwn = name.startsWith(prefix) && !NAMES_A_FILE.test(name);
    if (isOwn || [...known, ...GENERAL].includes(name)) return [[name, unquoted(value)] as const];
    const what = NAMES_A_FILE.test(name)
      ? "names a file, but must have the value itself"
      : `sets no variable of the DNS provider ${dns.provider}`;
    throw new OrchError(fault("invalid", `${where} ${what}`, hint));
  });
  return Object.fromEntries(entries);
}

function unquoted(value: string): string {
  return /^(["'])(.*)\1$/.exec(value)?.[2] ?? value;
}

/** The last entry of lego's log, on one line. Each value of the secret is replaced by its name. */
export function lastWords(output: string, variables: Variables): string {
  const hidden = Object.entries(variables)
    .flatMap(([name, value]) => formsOf(value).map((form) => ({ name, form })))
    .filter(({ form }) => form.length >= MIN_HIDDEN_CHARACTERS)
    .toSorted((a, b) => b.form.length - a.form.length);
  const safe = hidden.reduce((text, { name, form }) => text.replaceAll(form, `<${name}>`), output);
  const entry =
    safe
      .trim()
      .split(/^(?:time=)?\d{4}[/-]\d\d[/-]\d\d[ T]\S+/m)
      .at(-1) ?? "";
  const line = plain(entry).replaceAll(/\s+/g, " ").trim().replace(/\.$/, "");
  // The cause stands at the end, after the steps that have failed because of it.
  return line.length > MAX_ERROR_CHARACTERS ? `…${line.slice(-MAX_ERROR_CHARACTERS)}` : line;
}

/** How a value may appear in an error: also in a URL or in quotes, and as one part of a list. */
function formsOf(value: string): readonly string[] {
  const parts = value.includes("://") ? [URL.parse(value)?.password ?? ""] : value.split(/[,:]/);
  return [value, ...parts].flatMap((part) => [
    part,
    encodeURIComponent(part),
    new URLSearchParams([["", part]]).toString().slice(1),
    JSON.stringify(part).slice(1, -1),
  ]);
}

/** The arguments of `lego run`. Version 5 has moved the flags behind the command. */
export function runWords(version: string, flags: readonly string[]): readonly string[] {
  // Debian's version 4.9 calls itself "dev".
  const major = Number(/version v?(\d+)\./.exec(version)?.[1] ?? 4);
  // Version 5 also waits for recursive resolvers, which may cache the record's absence for long.
  return major >= 5 ? ["run", ...flags, "--dns.propagation.disable-rns"] : [...flags, "run"];
}

/** How long the authority's resolver may still have a record that lego has removed. */
export function cachedMs(variables: Variables): number {
  const [, ttl] = Object.entries(variables).find(([name]) => name.endsWith("_TTL")) ?? [];
  return 1_000 * (Number(ttl) > 0 ? Math.min(Number(ttl), MAX_CACHED_S) : MAX_CACHED_S);
}
