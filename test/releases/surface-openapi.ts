import type { Surface } from "./surface-list.ts";

/** Turns an OpenAPI document into lines of a surface: routes, requests and answers. */

interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly additionalProperties?: Schema | boolean;
}

type Content = Readonly<Record<string, { readonly schema: Schema }>>;

interface Operation {
  readonly parameters: readonly { name: string; in: string; required: boolean; schema: Schema }[];
  readonly requestBody?: { readonly required: boolean; readonly content: Content };
  readonly responses: Readonly<Record<string, { readonly content: Content }>>;
}

export interface OpenApi {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
}

/** The first messages of WebSockets. The document has them among the answers. */
const SENT = ["Exec", "Attach", "Copy", "Connect"];

export function addOpenApi(surface: Surface, { paths, components }: OpenApi): void {
  for (const [path, methods] of Object.entries(paths)) {
    for (const [method, operation] of Object.entries(methods))
      addRoute(surface, `${method.toUpperCase()} ${path}`, operation);
  }
  const routes = JSON.stringify(paths);
  const all = JSON.stringify(components);
  for (const [name, schema] of Object.entries(components.schemas)) {
    // No client sees the name of a shape that is only a part of others, so that name may change.
    const isPart = all.includes(`/${name}"`) && !routes.includes(`/${name}"`);
    const subject = `${SENT.includes(name) ? "request" : "answer"} ${name}`;
    if (!isPart) addSchema(surface, subject, inlined(schema, components.schemas, routes));
  }
}

/** Replaces the references to shapes that `routes` does not name with these shapes. */
function inlined(schema: Schema, shapes: OpenApi["components"]["schemas"], routes: string): Schema {
  return JSON.parse(JSON.stringify(schema), (_key, part: Schema | null) => {
    const shape = part?.$ref === undefined ? undefined : shapes[nameOf(part)];
    const isKept = shape === undefined || routes.includes(`${part?.$ref}"`);
    return isKept ? part : inlined(shape, shapes, routes);
  });
}

function addRoute(surface: Surface, route: string, operation: Operation): void {
  const { parameters, requestBody, responses } = operation;
  surface.add(`route ${route}`, ...(requestBody?.required === true ? ["needs a body"] : []));
  for (const { name, in: place, required, schema } of parameters) {
    const values = (schema.enum ?? []).map((value) => `${place} ${name}=${String(value)}`);
    surface.add(`route ${route}`, `${required ? "needs " : ""}${place} ${name}`, ...values);
  }
  for (const [type, { schema }] of Object.entries(requestBody?.content ?? {})) {
    surface.add(`route ${route}`, `takes ${type}`);
    addSchema(surface, `request ${route} body`, schema);
  }
  for (const [status, { content }] of Object.entries(responses)) {
    if (Number(status) >= 400) continue;
    for (const [type, { schema }] of Object.entries(content)) {
      const shape = schema.items === undefined ? nameOf(schema) : `${nameOf(schema.items)}[]`;
      surface.add(`route ${route}`, `gives ${status} ${type} ${shape}`.trimEnd());
    }
  }
}

function nameOf({ $ref = "" }: Schema): string {
  return $ref.split("/").at(-1) ?? "";
}

function variantsOf(schema: Schema): readonly Schema[] {
  return (schema.anyOf ?? schema.oneOf)?.flatMap(variantsOf) ?? [schema];
}

function addSchema(surface: Surface, subject: string, schema: Schema): void {
  const isAnswer = subject.startsWith("answer ");
  const variants = variantsOf(schema);
  const types = variants.flatMap(typesOf);
  // A client may always send null where it once could, and gets it only where it once could.
  surface.add(subject, ...types.filter((type) => !isAnswer || type !== "null"));
  if (isAnswer && !types.includes("null")) surface.add(subject, "not null");
  for (const variant of variants) {
    const { items, additionalProperties: rest } = variant;
    if (items !== undefined) addSchema(surface, `${subject}[]`, items);
    if (typeof rest === "object") addSchema(surface, `${subject}.*`, rest);
    addFields(surface, `${subject}${tagOf(variant)}`, variant);
  }
}

function addFields(surface: Surface, subject: string, schema: Schema): void {
  const [kind] = subject.split(" ");
  for (const [name, field] of Object.entries(schema.properties ?? {})) {
    const at = `${subject}.${name}`;
    // Several routes have the whole spec of a job. It is listed only once.
    const isSpec = name === "spec" && variantsOf(field).some((each) => each.properties);
    if (isSpec) surface.add(at, "Spec");
    addSchema(surface, isSpec ? `${kind} Spec` : at, field);
    if (schema.required?.includes(name) !== true) continue;
    if (kind === "answer") surface.add(at, "always");
    else surface.add(subject, `needs ${name}`);
  }
}

/** Tells the variants of a union apart, as in `(kind=bind)`. Empty for all other schemas. */
function tagOf({ properties = {} }: Schema): string {
  const tag = ["kind", "code"].find((name) => properties[name]?.const !== undefined);
  return tag === undefined ? "" : `(${tag}=${String(properties[tag]?.const)})`;
}

function typesOf(schema: Schema): readonly string[] {
  if (schema.$ref !== undefined) return [nameOf(schema)];
  const values = schema.const === undefined ? schema.enum : [schema.const];
  if (values !== undefined) return values.map((value) => JSON.stringify(value));
  return [schema.type ?? []].flat().map((type) => (type === "integer" ? "number" : type));
}
