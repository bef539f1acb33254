import { z } from "zod";
import { type DockerRequest, type Endpoint, ok, type World } from "./endpoint.ts";

/** An endpoint that answers with a list. `answer` follows the rules of `Question`. */
export function listing(
  path: string,
  answer: (world: World, request: DockerRequest) => Iterable<unknown>,
): Endpoint {
  const question = { name: path, schema: z.unknown(), answer };
  const run: Endpoint["run"] = async (call) => ok(await call.ask(question));
  return { method: "GET", path, questions: [question], run };
}

/** An endpoint that answers with one object. */
export function inspecting(
  path: string,
  inspect: (world: World, request: DockerRequest) => unknown,
): Endpoint {
  const answer = (world: World, request: DockerRequest): unknown[] => [inspect(world, request)];
  const question = { name: path, schema: z.unknown(), answer };
  const run: Endpoint["run"] = async (call) => ok(await call.askOne(question));
  return { method: "GET", path, questions: [question], run };
}
