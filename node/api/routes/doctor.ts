import { DOCTOR_ROUTES } from "../../../contract/doctor.ts";
import { handlersOf, json } from "../call.ts";

export const DOCTOR_HANDLERS = handlersOf(DOCTOR_ROUTES, {
  checkMachines: async ({ cluster, query }) =>
    json(await cluster.inspector.checkMachines(query.quick === true, cluster.left())),
});
