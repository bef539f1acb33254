import { z } from "zod";
import { countSchema } from "./ids.ts";

/** The fields of a service that concern the Docker API. See docs/decisions/0056. */
export const swarmFields = {
  /**
   * The name that a client of the Docker API gave to the service. Absent if the service is
   * `<job>_<name>` in the stack `<job>`.
   */
  swarmName: z
    .string()
    .regex(/^[A-Za-z0-9][\w-]{0,62}$/, "must have 1 to 63 letters, digits, _ and -")
    .optional(),
  /** A change of this counter replaces the tasks, as in `docker service update --force`. */
  forceUpdate: countSchema.min(1).optional(),
  /** As JSON, the fields that a client of the Docker API wrote differently than orch would. */
  spelling: z.string().optional(),
};
