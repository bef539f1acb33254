import { z } from "zod";
import type { Route } from "../call.ts";
import { NAME_SCHEMA, readRoute } from "./plain.ts";

const TASK = NAME_SCHEMA.describe("A task, a slot or <job>.<service>");

export const WHY_ROUTES: readonly Route[] = [
  readRoute({
    id: "explainTask",
    path: "/v1/tasks/{id}/why",
    summary: "Explains why a task is on its node, or why it is pending",
    params: z.strictObject({ id: TASK }),
    answer: { kind: "one", shape: "Why" },
    query: ({ id }) => ({ kind: "why", task: id, node: null }),
  }),
  readRoute({
    id: "explainTaskForNode",
    path: "/v1/tasks/{id}/why-not/{name}",
    summary: "Explains why a task is not on a certain node",
    params: z.strictObject({ id: TASK, name: NAME_SCHEMA.describe("The name or id of a node") }),
    answer: { kind: "one", shape: "WhyNot" },
    query: ({ id, name }) => ({ kind: "why", task: id, node: name }),
  }),
];
