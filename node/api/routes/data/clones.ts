import { CLONE_ROUTES } from "../../../../contract/data/clones.ts";
import { fault, OrchError } from "../../../../lib/errors.ts";
import { verificationName } from "../../../../state/clones/proofs.ts";
import type { CloneTask } from "../../../features/backups/requests.ts";
import { type Call, type Handler, handlersOf, json, writes } from "../../call.ts";
import { jsonStream } from "../streams.ts";

export const CLONE_HANDLERS = handlersOf(CLONE_ROUTES, {
  cloneJob: begins(({ params, body }) => ({ purpose: "clone", of: params.name, input: body })),
  renameJob: begins(({ params, body }) => ({ purpose: "rename", of: params.name, input: body })),
  verifyBackup: begins(({ params: { name: target }, body: { job } }) => ({
    purpose: "verify",
    of: job,
    input: { name: verificationName(job, target), target },
  })),
  getClone: async ({ cluster, params: { name: job } }) => {
    const { body, headers } = await cluster.read({ kind: "clone", job });
    if (body !== null) return json(body, headers);
    throw new OrchError(fault("not-found", `There is no clone "${job}"`, "", { job }));
  },
  allowClone: writes(({ params, body }) => ({ kind: "clone-allow", job: params.name, ...body })),
  removeClone: writes(({ params }) => ({ kind: "clone-remove", job: params.name })),
});

function begins<C extends Call>(
  wish: (call: C) => Pick<CloneTask, "purpose" | "of" | "input">,
): Handler<C> {
  return async (call, { backend }) => {
    const { cluster, key, stamped } = call;
    const task = { kind: "clone", ...wish(call), key, ...stamped } as const;
    // The manager must open no repository for a token that will be refused.
    await cluster.read({ kind: "clone-access", job: task.of, name: task.input.name });
    const token = cluster.token && { token: cluster.token.id };
    return jsonStream(
      (signal) => backend.askRepository({ ...task, ...token }, signal),
      cluster.left(),
    );
  };
}
