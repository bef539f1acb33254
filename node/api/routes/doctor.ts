import { z } from "zod";
import { json, NO_BODY, type Route, route } from "../call.ts";
import { QUERY } from "../../../contract/input.ts";
import { NO_PARAMS } from "./plain.ts";

export const DOCTOR_ROUTES: readonly Route[] = [
  route({
    id: "checkMachines",
    method: "GET",
    path: "/v1/doctor",
    summary: "Checks the machines of all nodes and the paths between them, also without a manager",
    params: NO_PARAMS,
    query: z.strictObject({
      timeout: QUERY.timeout,
      quick: QUERY.all.describe("Only the quick checks, and only on the answering node"),
    }),
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "one", shape: "Doctor" },
    faults: ["unreachable"],
    run: async ({ cluster, query }) =>
      json(await cluster.inspector.checkMachines(query.quick === true, cluster.left())),
  }),
];
