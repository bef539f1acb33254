import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { json } from "node:stream/consumers";
import { expect, test } from "vitest";
import { z } from "zod";
import { ComposeProject } from "./compose-project.ts";

const commitSchema = z.object({ Labels: z.record(z.string(), z.string()).optional() });

test("a container of a saved image passes neither for Compose's nor for the site", async () => {
  const Labels = {
    "com.docker.compose.project": "blog",
    "com.docker.compose.oneoff": "False",
    "traefik.enable": "true",
  };
  let saved = {};
  const answer = async (request: IncomingMessage, response: ServerResponse) => {
    // The engine gives the image each label of the container that the request does not set.
    if (request.url?.includes("/commit"))
      saved = { ...Labels, ...commitSchema.parse(await json(request)).Labels };
    response.setHeader("connection", "close").end(JSON.stringify({ Config: { Labels } }));
  };
  await using engine = createServer((request, response) => void answer(request, response));
  await once(engine.listen(0, "127.0.0.1"), "listening");
  const { port } = z.object({ port: z.number() }).parse(engine.address());
  const address = { kind: "tcp", host: "127.0.0.1", port, certFolder: null } as const;
  const state = { isRunning: true, restart: { name: "no", retries: 0 }, ports: [] };
  const place = { service: "db", rank: 0, isAwaited: false };
  await new ComposeProject(address, "blog").remove({ id: "a", name: "db", ...state, ...place });
  expect(Object.values(saved)).toEqual(["", "", ""]);
});
