import { z } from "zod";
import { containerFields } from "../../state/schemas/services/service.ts";
import { shape, writeSchema } from "../common.ts";
import { EMPTY_BODY, jobParams, NAME_SCHEMA, taskParams } from "../input.ts";
import { one, write } from "../route.ts";

const { command, entrypoint, environment, workingDir } = containerFields;

export const oneOffSchema = shape("OneOff", {
  ...writeSchema.shape,
  name: z.string().describe("The new job that has the command's task"),
});

/** The routes that run something once, on demand. */
export const ONE_OFF_ROUTES = {
  createOneOff: write({
    method: "POST",
    path: "/v1/jobs/{name}/one-off",
    summary: "Creates a job for one command like a service; its task waits for its start",
    params: jobParams,
    body: z.strictObject({
      service: NAME_SCHEMA,
      command: command.default(null).describe("Null means the command of the service"),
      entrypoint: entrypoint.default(null).describe("Null means the entrypoint of the service"),
      environment: environment.default({}).describe("Further variables"),
      workingDir: workingDir.default(null).describe("Null means the folder of the service"),
      user: z.string().min(1).nullable().default(null).describe("Null means the service's user"),
      hasTerminal: z.boolean().default(false),
    }),
    answer: one(oneOffSchema),
    faults: ["not-found", "conflict"],
  }),
  startOneOff: write({
    method: "POST",
    path: "/v1/tasks/{id}/start",
    summary: "Starts the task of a one-off command; attach to it first to get all its output",
    params: taskParams,
    body: EMPTY_BODY,
    faults: ["not-found", "conflict"],
  }),
  triggerJob: write({
    method: "POST",
    path: "/v1/jobs/{name}/trigger",
    summary: "Makes a run of a schedule due now; the answer's version is the number of the run",
    params: jobParams,
    body: z.strictObject({ service: NAME_SCHEMA }),
    faults: ["not-found", "conflict"],
  }),
};
