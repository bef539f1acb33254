import { inEffect } from "../../variables/store.ts";
import { VARIABLE_ROUTES } from "../../../../contract/jobs/variables.ts";
import { handlersOf, json, requireLevel5 } from "../../call.ts";
import { changeVariables } from "../../variables/change.ts";
import { JobSecrets } from "../../variables/job-secrets.ts";

export const VARIABLE_HANDLERS = handlersOf(VARIABLE_ROUTES, {
  getVariables: async ({ cluster, params, query }, { backend }) => {
    requireLevel5(backend);
    const secrets = await JobSecrets.read(params.name, cluster, backend);
    const view = query.previews
      ? { ...inEffect((await secrets.store("preview-env")).store, 0), tag: "" }
      : await secrets.variables();
    const hidden = view.variables.map(({ file, name }) => ({ file, name, value: "" }));
    return json(query.values ? view : { ...view, variables: hidden });
  },
  changeVariables: async (call, { backend }) => {
    requireLevel5(backend);
    return json(await changeVariables(call, backend), { "idempotency-key": call.key });
  },
});
