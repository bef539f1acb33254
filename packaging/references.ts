import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Command, Option } from "commander";
import { z } from "zod";
import { buildProgram } from "../cli/program/program.ts";
import { assert } from "../lib/assert.ts";
import { ERRORS } from "../lib/errors.ts";
import { openapiDocument } from "../node/api/http/openapi.ts";
import { ROUTES } from "../node/api/routes/all.ts";
import { DOCKER_ENDPOINTS } from "../node/core/access/docker.ts";
import { WORKER_COMMANDS, WORKER_QUERIES } from "../node/core/access/forwarded.ts";
import { SENDERS } from "../node/core/access/messages.ts";
import { PEER_REQUESTS } from "../node/core/access/peer-requests.ts";
import { QUERY_RULES, type QueryRule } from "../node/core/access/queries.ts";
import { ROUTE_RULES } from "../node/core/access/routes.ts";
import { SETTINGS } from "../node/machine/settings/flags.ts";

/*
 * `npm run docs` writes the parts of the reference pages that follow from the code. Such a part
 * stands between `<!-- generated: NAME -->` and `<!-- end -->`. The output is in the form that
 * oxfmt gives it.
 */

/** The generated parts of each page. */
const PAGES: Readonly<Record<string, Readonly<Record<string, () => string[]>>>> = {
  "docs/reference/cli.md": { flags: globalFlags, commands, settings },
  "docs/reference/api.md": { routes, shapes, reasons },
  "docs/reference/errors.md": { codes: errorCodes },
  "docs/reference/access.md": {
    "token-queries": () => grouped(QUERY_RULES, queryRule),
    docker: () => grouped(DOCKER_ENDPOINTS, (rule) => ON_WORKER[rule]),
    forwarded: forwardedRules,
    "peer-requests": peerRules,
    messages: () => grouped(SENDERS, (sender) => `Sender: ${sender}`),
  },
};

const ROOT = join(import.meta.dirname, "..");

/** Returns the pages that differ from what the code says, each with its correct text. */
export function outdatedPages(): Map<string, string> {
  const outdated = new Map<string, string>();
  for (const [page, parts] of Object.entries(PAGES)) {
    const present = readFileSync(join(ROOT, page), "utf8");
    let text = present;
    for (const [name, lines] of Object.entries(parts)) {
      const mark = `<!-- generated: ${name} -->`;
      const start = text.indexOf(mark);
      const end = text.indexOf("<!-- end -->", start);
      assert(start !== -1 && end !== -1, `${page} has the part "${name}"`);
      text = [text.slice(0, start) + mark, "", ...lines(), "", text.slice(end)].join("\n");
    }
    if (text !== present) outdated.set(page, text);
  }
  return outdated;
}

// Markdown

function code(text: string): string {
  return `\`${text}\``;
}

/** Escapes the characters that Markdown would interpret, except in backticks. */
function prose(text: string): string {
  return text.replaceAll(/`[^`]*`|[*<]/g, (found) => (found.length > 1 ? found : `\\${found}`));
}

// The command line

function flagLine({ flags, description, defaultValue }: Option): string {
  const usual = typeof defaultValue === "string" ? ` (default: ${defaultValue})` : "";
  return `- ${code(flags)}: ${prose(description)}${usual}`;
}

function globalFlags(): string[] {
  return buildProgram().options.map(flagLine);
}

/** The commands below `parent` that are not groups, each with the words that call it. */
function leavesOf(parent: Command, words: string): [words: string, command: Command][] {
  return parent.commands.flatMap((command): [string, Command][] => {
    const own = `${words} ${command.name()}`;
    return command.commands.length > 0 ? leavesOf(command, own) : [[own, command]];
  });
}

function commands(): string[] {
  const firstWith = new Map<string, string>();
  const explained = new Set<string>();
  return leavesOf(buildProgram(), "orch").flatMap(([words, command]) => {
    const names = command.registeredArguments.map((argument) => {
      const name = argument.name().toUpperCase() + (argument.variadic ? "…" : "");
      return argument.required ? name : `[${name}]`;
    });
    const head = `- ${code([words, ...names].join(" "))}:`;
    const original = firstWith.get(command.description());
    if (original !== undefined) return [`${head} the same as ${code(original)}`];
    firstWith.set(command.description(), words);

    const options = command.options.filter(({ hidden }) => !hidden);
    const known = options.filter((option) => explained.has(flagLine(option)));
    const lines = options.filter((option) => !known.includes(option)).map(flagLine);
    for (const line of lines) explained.add(line);
    if (known.length > 0)
      lines.push(`- as above: ${known.map(({ long, flags }) => code(long ?? flags)).join(", ")}`);
    return [`${head} ${prose(command.description())}`, ...lines.map((line) => `  ${line}`)];
  });
}

function settings(): string[] {
  return SETTINGS.map(({ flag, value, help }) => {
    return `- ${code(value === null ? `--${flag}` : `--${flag} ${value}`)}: ${prose(help)}`;
  });
}

// The API

/** The parts of a JSON schema that the page shows. */
const Shape = z.object({
  $ref: z.string().optional(),
  const: z.unknown().optional(),
  description: z.string().optional(),
  get items() {
    return Shape.optional();
  },
  get properties() {
    return z.record(z.string(), Shape).optional();
  },
  get anyOf() {
    return z.array(Shape).optional();
  },
  get oneOf() {
    return z.array(Shape).optional();
  },
});
type Shape = z.infer<typeof Shape>;

const Body = z.object({ content: z.record(z.string(), z.object({ schema: Shape })) });
const Operation = z.object({
  operationId: z.string(),
  summary: z.string(),
  parameters: z.array(z.object({ name: z.string(), in: z.string() })),
  requestBody: Body.optional(),
  responses: z.record(z.string(), Body),
});
const Document = z.object({
  paths: z.record(z.string(), z.record(z.string(), Operation)),
  components: z.object({ schemas: z.record(z.string(), Shape) }),
});

function apiDocument(): z.infer<typeof Document> {
  return Document.parse(openapiDocument(ROUTES, ""));
}

/** The names of the fields in all alternatives of a shape. */
function fieldsOf({ properties = {}, anyOf = [], oneOf = [] }: Shape): string[] {
  return [...new Set([...Object.keys(properties), ...[...anyOf, ...oneOf].flatMap(fieldsOf)])];
}

function nameOf({ $ref, items }: Shape): string | undefined {
  return items === undefined ? $ref?.split("/").at(-1) : `${nameOf(items)}[]`;
}

/** The parameters that nearly every route takes. The page explains them once. */
const COMMON_PARAMETERS = new Set(["timeout", "consistency"]);

function routeLine(method: string, path: string, route: z.infer<typeof Operation>): string {
  const query = route.parameters
    .filter((parameter) => parameter.in === "query" && !COMMON_PARAMETERS.has(parameter.name))
    .map(({ name }) => `${name}=`)
    .join("&");
  const words = [method.toUpperCase(), query === "" ? path : `${path}?${query}`];
  for (const [type, { schema }] of Object.entries(route.requestBody?.content ?? {})) {
    if (type !== "application/json") words.push("BYTES");
    else if (fieldsOf(schema).length > 0) words.push(`{${fieldsOf(schema).join(", ")}}`);
  }
  const [answer] = Object.values(route.responses["200"]?.content ?? {});
  const shape = "101" in route.responses ? "channel" : nameOf(answer?.schema ?? {});
  const result = shape === undefined || shape === "Write" ? "" : ` (${shape})`;
  return `- ${code(words.join(" "))}${result}: ${prose(route.summary)}${callersOf(route.operationId)}`;
}

/** Sorts by key, so that the page does not depend on the order in the code. */
function sortedEntries<T>(record: Readonly<Record<string, T>>): [string, T][] {
  return Object.entries(record).toSorted(([a], [b]) => (a < b ? -1 : 1));
}

function routes(): string[] {
  return sortedEntries(apiDocument().paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, route]) => routeLine(method, path, route)),
  );
}

/** Shapes that others extend. Those name the shape instead of repeating its fields. */
const BASE_SHAPES = ["Write", "Config", "Job", "Volume"];

function shapes(): string[] {
  const { schemas } = apiDocument().components;
  const described = sortedEntries(schemas)
    .filter(([name, shape]) => name !== "Reason" && fieldsOf(shape).length > 0)
    .map(([name, shape]) => {
      const alternatives = (shape.anyOf ?? []).flatMap((part) => nameOf(part) ?? []);
      return { name, text: [...alternatives, fieldList(name, shape, schemas)].join(", or ") };
    });
  return [...Map.groupBy(described, ({ text }) => text)].map(
    ([text, equal]) => `- ${equal.map(({ name }) => name).join(", ")}: ${text}`,
  );
}

function fieldList(name: string, shape: Shape, schemas: Record<string, Shape>): string {
  const fields = fieldsOf(shape);
  for (const base of BASE_SHAPES.filter((other) => other !== name)) {
    const inherited = fieldsOf(schemas[base] ?? {});
    const own = fields.filter((field) => !inherited.includes(field));
    if (inherited.every((field) => fields.includes(field)))
      return `${base} with ${code(own.join(", "))}`;
  }
  return code(fields.join(", "));
}

function reasons(): string[] {
  const alternatives = apiDocument().components.schemas["Reason"]?.oneOf;
  assert(alternatives !== undefined, "a reason has alternatives");
  return alternatives.map((reason) => {
    const fields = fieldsOf(reason).filter((name) => name !== "code");
    const name = String(reason.properties?.["code"]?.const);
    const head = fields.length === 0 ? name : `${name} {${fields.join(", ")}}`;
    return `- ${code(head)}. ${prose(reason.description ?? "")}`;
  });
}

// Access

const REACHES = { "no jobs": [], "own jobs": ["own"], "all jobs": ["unlimited"] };
const QUERY_REACHES = {
  "no jobs": "may ask too",
  "all jobs": "is refused",
  "named job": "finds only its own jobs",
  "submitted job": "may submit only its own jobs",
  task: "finds only its own tasks",
  list: "gets only its own rows",
};
const ON_WORKER = {
  refused: "Refused with status 503, as by a worker of Swarm",
  engine: "Passed to the machine's engine",
  answered: "Answered without the cluster",
};

/** Lists the names that have the same rule in one line. */
function grouped<Rule>(
  rules: Readonly<Record<string, Rule>>,
  describe: (rule: Rule) => string,
): string[] {
  const groups = Map.groupBy(Object.entries(rules), ([, rule]) => describe(rule));
  return [...groups].map(
    ([head, rows]) => `- ${head}: ${rows.map(([name]) => code(name)).join(", ")}`,
  );
}

function queryRule({ role, reach }: QueryRule): string {
  return `For ${code(role)}; a limited token ${QUERY_REACHES[reach]}`;
}

/** Says who may use a route besides admins. */
function callersOf(id: string): string {
  const rule = ROUTE_RULES[id];
  assert(rule !== undefined, `the route ${id} has a rule`);
  const marks = rule.role === "admin" ? [] : [rule.role, ...REACHES[rule.reach]];
  if (rule.site !== undefined) marks.push("site");
  if (rule.worker) marks.push("worker");
  return marks.length === 0 ? "" : ` _(${marks.join(", ")})_`;
}

function forwardedRules(): string[] {
  return Object.entries({ Query: WORKER_QUERIES, Command: WORKER_COMMANDS }).flatMap(
    ([what, rules]) =>
      Object.entries(rules).map(([kind, { text }]) => `- ${what} ${code(kind)}: ${prose(text)}`),
  );
}

function peerRules(): string[] {
  const groups = Map.groupBy(Object.entries(PEER_REQUESTS), ([, [callers]]) => callers);
  return [...groups].flatMap(([callers, rows]) => [
    `- For ${code(callers)}:`,
    ...rows.map(([kind, [, text]]) => `  - ${code(kind)}: ${prose(text)}`),
  ]);
}

// Errors

function errorCodes(): string[] {
  const sorted = Object.entries(ERRORS).toSorted(([, a], [, b]) => a.status - b.status);
  const groups = Map.groupBy(
    sorted,
    ([, { status, exit, retryable }]) => `${status}, exit ${exit}${retryable ? ", repeat" : ""}`,
  );
  return [...groups].map(
    ([facts, errors]) =>
      `- ${facts}: ${errors.map(([name]) => `[${code(name)}](#${name})`).join(", ")}`,
  );
}

if (import.meta.main) {
  for (const [page, text] of outdatedPages()) {
    writeFileSync(join(ROOT, page), text);
    process.stdout.write(`Wrote ${page}\n`);
  }
}
