import { decodeText } from "../../../lib/typed-text.ts";
import { loginWarnings, parseLogins } from "../../../state/ingress/logins.ts";
import { PROTOCOLS, type Route } from "../../../state/ingress/routes.ts";
import { problemOf } from "../../../state/schemas/data-of.ts";
import {
  headerNameSchema,
  headersSchema,
  headerValueSchema,
  MAX_REQUESTS_PER_MINUTE,
  MAX_SUBNETS,
  outagePageSchema,
  subnetOrAddressSchema,
} from "../../../state/schemas/ingress/ingress.ts";
import type { Reading } from "../../document/problem.ts";
import { quote } from "../../document/tree.ts";
import type { TopFiles } from "../files.ts";
import {
  asksForNothing,
  bad,
  type Field,
  type Fields,
  isNothing,
  listItems,
  mapEntries,
  ok,
  type Parsed,
  parseWith,
  readBoolean,
  readChoice,
  readerOf,
  readInteger,
  readParsed,
  readString,
  refuse,
  sortedRecord,
  warn,
  writtenText,
} from "../reading.ts";
import { parseAddress } from "./route-address.ts";

type Options = Omit<Route, "domain" | "path" | "port">;

const EMPTY_HINT = "If it comes from a variable, set that variable. Otherwise remove the key.";

/** Reads the keys of a route besides its name, path and port. */
export function readRouteOptions(
  reading: Reading,
  fields: Fields,
  { domain, path }: Pick<Route, "domain" | "path">,
  secrets: TopFiles["secret"],
): Options {
  const read = readerOf(reading, fields);
  const needed = <T>(key: string, reader: (field: Field) => T | null): T | null => {
    const field = fields.get(key);
    if (field === undefined) return null;
    // A variable that is not set must not open a route.
    return asksForNothing(field.tree)
      ? refuse(reading, field, "must not be empty", EMPTY_HINT)
      : reader(field);
  };
  const redirect = needed("redirect", (field) =>
    readParsed(reading, field, (text) => parseTarget(text, domain)),
  );
  const password = needed("password", (field) => readPassword(reading, field, secrets));
  const allow = needed("allow", (field) => readSubnets(reading, field));
  const headers = read("headers", readHeaders);
  const protocol = read("protocol", (_, field) => readChoice(reading, field, PROTOCOLS));
  const options: Options = {
    ...(redirect !== null && { redirect }),
    ...(headers && { headers }),
    ...(password && { password }),
    ...(allow && { allow }),
    ...(read("strip_prefix", readBoolean) === true && { stripsPrefix: true }),
    ...(read("sticky", readBoolean) === true && { isSticky: true }),
    ...(protocol !== null && protocol !== "http" && { protocol }),
    ...(read("plain_http", readBoolean) === true && { hasPlainHttp: true }),
  };
  refuseUseless(reading, fields, path, options);
  return { ...options, ...readTrafficOptions(reading, fields) };
}

function readTrafficOptions(reading: Reading, fields: Fields): Options {
  const read = readerOf(reading, fields);
  const requestsPerMinute = read("requests_per_minute", (_, field) =>
    readInteger(reading, field, { min: 1, max: MAX_REQUESTS_PER_MINUTE }),
  );
  const outagePage = read("outage_page", readOutagePage);
  return {
    ...(read("reuse_connections", readBoolean) === false && { reusesConnections: false }),
    ...(read("check", readBoolean) === false && { isChecked: false }),
    ...(requestsPerMinute !== null && { requestsPerMinute }),
    ...(outagePage !== null && { outagePage }),
  };
}

function readOutagePage(reading: Reading, field: Field): string | null {
  const page = readString(reading, field);
  if (page === null) return null;
  const isPath = /^\S+\.html?$/i.test(page);
  const problem = isPath
    ? "must be the page itself, not its path"
    : problemOf(outagePageSchema, page);
  const hint = "Write a short page of HTML below `outage_page: |`. It may link to files elsewhere.";
  return problem === null ? page : refuse(reading, field, problem, hint);
}

function refuseUseless(reading: Reading, fields: Fields, path: string, options: Options): void {
  const { redirect, stripsPrefix, isSticky, protocol } = options;
  const forTasks = { strip_prefix: stripsPrefix, sticky: isSticky, protocol };
  for (const [key, value] of Object.entries(forTasks)) {
    const field = fields.get(key);
    if (field === undefined || value === undefined) continue;
    if (redirect !== undefined)
      refuse(reading, field, "has no effect, because a redirect reaches no task", "Remove it.");
    else if (key === "strip_prefix" && path === "/")
      refuse(reading, field, "the route has no path to strip", "Give it a path, such as /api.");
  }
}

function parseTarget(text: string, source: string): Parsed<string> {
  const target = parseAddress(/^\/./.test(text) ? source + text : text);
  if (target.kind === "bad") return target;
  const { domain, path } = target.value;
  if (path !== "/" || domain.includes("*")) {
    const hint = "Write a domain such as example.com. The redirect keeps the path and the query.";
    return bad(`${quote(text)} must not have a path or a wildcard`, hint);
  }
  if (domain !== source) return ok(domain);
  return bad(`${domain} would redirect to itself`, "Name the domain that visitors should get to.");
}

/** Never quotes the value in a message, because a user may have written the password itself. */
function readPassword(
  reading: Reading,
  field: Field,
  secrets: TopFiles["secret"],
): Route["password"] | null {
  const { tree } = field;
  const declared = tree.kind === "scalar" ? secrets.get(writtenText(tree)) : undefined;
  if (declared !== undefined && !declared.isFolder) {
    const { external, name, data } = declared;
    // A file that could not be read has been refused already.
    const isKnown = data !== null && reading.problems.size === 0;
    const text = isKnown ? decodeText(Buffer.from(data, "base64url")) : "";
    const logins = isKnown ? parseLogins(text) : [];
    if ("message" in logins)
      return refuse(reading, field, `the secret ${quote(name)} ${logins.message}`, logins.hint);
    for (const { message, hint } of loginWarnings(text))
      warn(reading, field, `the secret ${quote(name)} ${message}`, hint);
    return { external, name, version: 0 };
  }
  // The declaration may have been refused already.
  if (reading.problems.size > 0) return null;
  const hint =
    "Put lines such as `anna:PASSWORD` into a file, add `secrets: {logins: {file: PATH}}` to the top, and write `password: logins`.";
  return refuse(reading, field, "must be the name of a secret at the top of the file", hint);
}

function readSubnets(reading: Reading, field: Field): readonly string[] {
  const items = field.tree.kind === "scalar" ? [field] : listItems(reading, field, MAX_SUBNETS);
  const hint = "Write a list such as [203.0.113.7, 10.0.0.0/8, '2001:db8::/32'].";
  const parse = (text: string): Parsed<string> => parseWith(subnetOrAddressSchema, text, hint);
  return items.flatMap((item) => readParsed(reading, item, parse) ?? []);
}

function readHeaders(reading: Reading, field: Field): Route["headers"] | null {
  const headers = new Map<string, string>();
  for (const [key, { keyAt, field: value }] of mapEntries(reading, field)) {
    const name = key.toLowerCase();
    const problem = headers.has(name) ? "is listed twice" : problemOf(headerNameSchema, name);
    if (problem === null) headers.set(name, readHeaderValue(reading, value));
    else
      reading.problems.add(value.path, keyAt, `${quote(key)} ${problem}`, "Change or remove it.");
  }
  const record = sortedRecord([...headers]);
  const problem = problemOf(headersSchema, record);
  if (problem !== null) return refuse(reading, field, problem, "Let the service set some of them.");
  return headers.size === 0 ? null : record;
}

function readHeaderValue(reading: Reading, field: Field): string {
  // In `{Cache-Control: no-cache, no-store}`, YAML takes the last word for another header.
  if (isNothing(field)) {
    const hint = 'Put a value with a comma in quotes. To remove a header, write "".';
    return refuse(reading, field, "has no value", hint) ?? "";
  }
  const { tree } = field;
  const text = tree.kind === "scalar" ? writtenText(tree) : readString(reading, field);
  // A folded block of YAML ends with a line end.
  const value = text?.trim() ?? "";
  const problem = problemOf(headerValueSchema, value);
  if (problem === null) return value;
  refuse(reading, field, problem, "Write it in one line, or after `>-` with equal indentation.");
  return "";
}
