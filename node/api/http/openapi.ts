import { z } from "zod";
import { SHAPES } from "../../../contract/common.ts";
import { HEADERS, NO_BODY } from "../../../contract/input.ts";
import { type Answer, shapeOf } from "../../../contract/route.ts";
import { unreachable } from "../../../lib/assert.ts";
import { type ErrorCode, ERRORS } from "../../../lib/errors.ts";
import type { Route } from "../call.ts";

/** Builds the OpenAPI 3.1 document from the table of routes and their schemas. */

type Json = Record<string, unknown>;

const REFERENCE = "#/components/schemas/";
/** The errors that every route can return, except that open routes never return `unauthorized`. */
const COMMON_FAULTS: readonly ErrorCode[] = [
  "invalid",
  "unauthorized",
  "forbidden",
  "overloaded",
  "bug",
];

/** Builds the document for these routes. `orchVersion` becomes the version of the API. */
export function openapiDocument(routes: readonly Route[], orchVersion: string): Json {
  const paths: Record<string, Json> = {};
  for (const route of routes) {
    paths[route.path] ??= {};
    Object.assign(paths[route.path] ?? {}, { [route.method.toLowerCase()]: operation(route) });
  }
  return {
    openapi: "3.1.1",
    jsonSchemaDialect: "https://json-schema.org/draft/2020-12/schema",
    info: {
      title: "orch",
      version: orchVersion,
      summary: "The API of a node. Every node answers for the whole cluster.",
      license: { name: "Apache-2.0", identifier: "Apache-2.0" },
    },
    servers: [{ url: "http://127.0.0.1:7401", description: "A node on this machine" }],
    security: [{ adminToken: [] }],
    paths,
    components: {
      securitySchemes: {
        adminToken: {
          type: "http",
          scheme: "bearer",
          description: "The content of <data-dir>/admin.token. The unix socket needs no token.",
        },
      },
      schemas: componentSchemas(),
    },
  };
}

function operation(route: Route): Json {
  return {
    operationId: route.id,
    summary: route.summary,
    ...(route.open ? { security: [] } : {}),
    parameters: [
      ...parametersOf(route.params, "path"),
      ...parametersOf(route.query, "query"),
      ...route.headers.map((name) => parameter(name, "header", HEADERS[name])),
    ],
    ...requestBodyOf(route),
    responses: responsesOf(route),
  };
}

function requestBodyOf({ body, maxBytes }: Route): Json {
  if (maxBytes !== null) {
    const bytes = { "application/octet-stream": { schema: { maxLength: maxBytes } } };
    return { requestBody: { required: true, content: bytes } };
  }
  if (body === NO_BODY) return {};
  const json = { "application/json": { schema: jsonSchema(body) } };
  const required = !body.safeParse(undefined).success;
  return { requestBody: { required, content: json } };
}

function parametersOf(schema: z.ZodObject, place: "path" | "query"): Json[] {
  return Object.entries(schema.shape).map(([name, part]) => parameter(name, place, part));
}

function parameter(
  name: string,
  place: "path" | "query" | "header",
  schema: z.core.$ZodType,
): Json {
  const { description, ...rest } = jsonSchema(schema);
  return {
    name,
    in: place,
    required: place === "path",
    ...(description === undefined ? {} : { description }),
    schema: rest,
  };
}

const ANSWER_HEADERS: Json = {
  "Orch-Index": {
    description: "The log index of the state that the answer shows",
    schema: { type: "integer", minimum: 0 },
  },
  "Orch-Manager": { description: "The node id of the manager", schema: { type: "string" } },
  "Orch-Version": { description: "The version of the answering node", schema: { type: "string" } },
};

function responsesOf(route: Route): Json {
  const good: Json = {
    description: route.summary,
    headers: ANSWER_HEADERS,
    content: content(route.answer),
  };
  const byStatus = new Map<number, ErrorCode[]>();
  for (const code of new Set([...COMMON_FAULTS, ...route.faults])) {
    if (route.open && code === "unauthorized") continue;
    const { status } = ERRORS[code];
    byStatus.set(status, [...(byStatus.get(status) ?? []), code]);
  }
  const responses: Json = { [route.answer.kind === "channel" ? "101" : "200"]: good };
  for (const [status, codes] of [...byStatus].toSorted(([a], [b]) => a - b)) {
    responses[String(status)] = {
      description: `Fault: ${codes.join(", ")}`,
      content: { "application/json": { schema: reference("Fault") } },
    };
  }
  if (route.id === "getReadiness") responses["503"] = { ...good, description: "Not ready yet" };
  return responses;
}

function content(answer: Answer): Json {
  switch (answer.kind) {
    case "one":
      return { "application/json": { schema: reference(shapeOf(answer)) } };
    case "list":
      return {
        "application/json": { schema: { type: "array", items: reference(shapeOf(answer)) } },
      };
    case "lines":
      return { "application/x-ndjson": { schema: reference(shapeOf(answer)) } };
    case "events":
      // OpenAPI 3.1 cannot describe the data of an event stream, so only the description names its
      // schema.
      return {
        "text/event-stream": {
          schema: {
            type: "string",
            description: `The data of each event is a ${shapeOf(answer)} as JSON`,
          },
        },
      };
    case "channel":
      // OpenAPI cannot describe WebSockets, so only the description names the schema.
      return {
        "application/octet-stream": {
          schema: {
            description: `Binary messages; the first one of the client is a ${shapeOf(answer)} as JSON`,
          },
        },
      };
    case "text":
      return { "text/plain": { schema: { type: "string" } } };
    case "document":
      return { "application/json": { schema: { type: "object" } } };
    default:
      return unreachable(answer);
  }
}

function reference(shape: string): Json {
  return { $ref: `${REFERENCE}${shape}` };
}

function componentSchemas(): Json {
  const { schemas } = z.toJSONSchema(SHAPES, {
    uri: (id) => `${REFERENCE}${id}`,
    io: "output",
    override: ({ jsonSchema: schema }) => tidy(schema, "output"),
  });
  return Object.fromEntries(
    Object.entries(schemas).map(([id, { $id: _id, $schema: _schema, ...rest }]) => [id, rest]),
  );
}

/** The JSON schema of a part of a request. */
function jsonSchema(schema: z.core.$ZodType): Json {
  const { $schema: _schema, ...rest } = z.toJSONSchema(schema, {
    io: "input",
    override: ({ jsonSchema: part }) => tidy(part, "input"),
  });
  return rest;
}

/** Removes details that zod adds to a schema and that do not help readers of the document. */
function tidy(schema: z.core.JSONSchema.BaseSchema, io: "input" | "output"): void {
  if (schema.format === "date-time") delete schema.pattern;
  if (schema.maximum === Number.MAX_SAFE_INTEGER) delete schema.maximum;
  // Clients must accept unknown fields, because a later version of orch may add some to its
  // answers.
  if (io === "output" && schema.additionalProperties === false) delete schema.additionalProperties;
}
