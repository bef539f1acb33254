import type { FastifyInstance } from "fastify";
import { fault, OrchError } from "../../../lib/errors.ts";
import { isDeeperThan } from "../../../lib/json.ts";

/** Parsing a megabyte of brackets blocks a node so long that a busy manager loses its place. */
export const MAX_JSON_DEPTH = 200;

/**
 * Makes the server accept only JSON, because any web page can make a browser send a form to this
 * server. JSON is safe, because the browser first asks this server for permission to send it.
 */
export function onlyJson(app: FastifyInstance): void {
  const parse = app.getDefaultJsonParser("error", "error");
  app.removeAllContentTypeParsers();
  app.addContentTypeParser<string>(
    "application/json",
    { parseAs: "string" },
    (request, body, done) => {
      if (!isDeeperThan(body, MAX_JSON_DEPTH)) return void parse(request, body, done);
      const message = `The body nests more than ${MAX_JSON_DEPTH} levels deep`;
      const hint = "GET /v1/openapi.json describes the input of each route.";
      done(new OrchError(fault("invalid", message, hint, { limit: MAX_JSON_DEPTH })));
    },
  );
}
