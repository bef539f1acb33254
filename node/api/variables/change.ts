import { z } from "zod";
import { hasDrifted, type Patch, patchJob } from "./patch.ts";
import { replay } from "./replay.ts";
import { differences, inEffect, type Store, withChange } from "./store.ts";
import { type ProblemView, writeSchema } from "../../../contract/common.ts";
import { versionSchema } from "../../../contract/jobs/history.ts";
import type {
  KeptVariables,
  VariablesChange,
  VariablesPutView,
} from "../../../contract/jobs/variables.ts";
import { fault, faultOf, OrchError, orNull } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import { jobSpecSchema, originSchema } from "../../../state/schemas/jobs/job.ts";
import { withWorkerDefault } from "../../../state/services/workers.ts";
import type { JobSpec } from "../../../state/spec.ts";
import type { Backend } from "../backend.ts";
import type { Call } from "../call.ts";
import { admitJob } from "../submit/admission.ts";
import { isolated, sealContents } from "../submit/job-put.ts";
import { requireSnapshotRoom } from "../submit/snapshot-check.ts";
import { TokenImages } from "../submit/token-images.ts";
import { JobSecrets, storedSourceSchema } from "./job-secrets.ts";
import { revealed } from "../../../compose/document/kept-variables.ts";

type Changing = Call<{ readonly name: string }, unknown, VariablesChange>;

/** The fields that need no grant. A token's file must get no others from an admin's command. */
const HARMLESS: ReadonlySet<string> = new Set(["environment", "command", "entrypoint", "health"]);
const presentSchema = z.object({
  spec: jobSpecSchema,
  version: z.int(),
  stopped: z.array(z.string()),
  origin: originSchema.nullable(),
});

interface Plan extends Patch {
  readonly present: z.infer<typeof presentSchema>;
  readonly warnings: readonly ProblemView[];
}

/** Stores a change of variables, and deploys it if the stored Compose files allow that. */
export async function changeVariables(call: Changing, backend: Backend): Promise<VariablesPutView> {
  const { cluster, params, body } = call;
  const kind = body.isForPreviews ? "preview-env" : "env";
  const secrets = await JobSecrets.read(params.name, cluster, backend);
  const { store, revision: present } = await secrets.store(kind);
  const ifVersion = secrets.sealed(kind)?.version ?? 0;
  requireValid(inEffect(store, present), body);
  const changed = differences(inEffect(store, present), body).map(({ name }) => name);
  const stored = withChange(store, body, { present, next: 0 });
  const [before, after] = await Promise.all(
    [store, stored].map((each) => secrets.variables({ store: each, revision: present })),
  );
  const plan =
    body.deploys && kind === "env" && before && after
      ? await planOf(call, backend, secrets, before, after)
      : "";
  const keep = (content: Store, version: number): ReturnType<JobSecrets["put"]> => {
    const isEmpty = content.entries.length + content.imported.length === 0;
    return isEmpty && version === 0
      ? Promise.resolve(null)
      : secrets.put(kind, isEmpty ? null : content, version);
  };
  if (typeof plan === "string" || plan.services.length === 0) {
    await keep(stored, ifVersion);
    return { changed, version: null, reason: typeof plan === "string" ? plan : "", warnings: [] };
  }
  // A rollback to before a file's first import would leave that file without these variables.
  const isFirst = stored.imported.length !== store.imported.length;
  const next = isFirst ? present : Math.max(ifVersion, present) + 1;
  const put = await keep(isFirst ? stored : withChange(store, body, { present, next }), ifVersion);
  const written = put === null ? 0 : (writeSchema.parse(put.body).version ?? 0);
  const { version, warnings } = await deploy(call, plan, next, written);
  if (version === null && !isFirst) await keep(stored, written);
  const source = await secrets.open("source", storedSourceSchema);
  await secrets.put("source", source && { ...source, kept: after }, null);
  return { changed, version, reason: "", warnings: [...plan.warnings, ...warnings] };
}

function requireValid({ variables, imported }: KeptVariables, change: VariablesChange): void {
  const { file, values, whole } = change;
  const isRaw = whole ? whole === "raw" : imported.some((it) => it.file === file && it.isRaw);
  if (isRaw && Object.values(values).some((value) => value?.includes("\n")))
    throw new OrchError(fault("invalid", `${file} is raw, so no value can have two lines`, ""));
  const names = new Set(variables.flatMap((each) => (each.file === file ? each.name : [])));
  const unknown = Object.keys(values).filter((name) => values[name] === null && !names.has(name));
  const isUnknownFile = names.size === 0 && imported.every((each) => each.file !== file);
  if (unknown.length === 0 && (whole !== "remove" || !isUnknownFile)) return;
  const what = unknown.length === 0 ? "variables" : `variable ${listInWords(unknown)}`;
  const message = `The cluster has no ${what} of ${file} for this job`;
  throw new OrchError(fault("not-found", message, "`orch env ls` lists its variables."));
}

/** Returns why only the next `orch run` can deploy the change, if that is so. */
async function planOf(
  { cluster, params: { name: job } }: Changing,
  backend: Backend,
  secrets: JobSecrets,
  before: KeptVariables,
  after: KeptVariables,
): Promise<Plan | string> {
  const reply = await cluster.read({ kind: "job-spec", job }).catch((error: unknown) => {
    if (faultOf(error).code !== "not-found") throw error;
    return null;
  });
  if (reply === null) return `there is no job ${job} yet`;
  const present = presentSchema.parse(reply.body);
  const stored = await secrets.open("source", storedSourceSchema);
  if (stored === null) return "the cluster has no Compose file of the job that uses variables";
  const variables = revealed(stored.source.variables, after);
  const options = { defaultName: job, hasWorkers: backend.hasWorkers?.() };
  const read = (kept: KeptVariables): ReturnType<typeof replay> => {
    const result = replay({ ...stored.source, variables }, kept, options);
    return { ...result, spec: withWorkerDefault(result.spec) };
  };
  const [next, last] = [read(after), read(stored.kept)];
  // Variables that were only stored may be invalid, and the change may be what mends them.
  const bases = [last, orNull(() => read(before)) ?? last];
  if (last.local !== next.local)
    return "the variables change a build, a mount or the set of services";
  if (hasDrifted(present.spec, bases, next))
    return "the job differs from its last Compose files, as it does after a rollback";
  const patch = patchJob(present.spec, bases, next);
  const stopped = patch.services.filter((name) => present.stopped.includes(name));
  if (stopped.length > 0) return `that would start ${listInWords(stopped)}`;
  if (stored.isOfToken && cluster.token?.role !== "deploy" && !patch.fields.isSubsetOf(HARMLESS))
    return `the variables change ${listInWords([...patch.fields.difference(HARMLESS)])} of a file that a token has sent`;
  const known = new Set(last.warnings.map(({ message }) => message));
  return { ...patch, present, warnings: next.warnings.filter((it) => !known.has(it.message)) };
}

/** The version is null if the job has not changed after all. */
async function deploy(
  { cluster, key, stamped }: Changing,
  { present, services: only, ...patch }: Plan,
  variables: number,
  ifVariables: number,
): Promise<{ readonly version: number | null; readonly warnings: readonly ProblemView[] }> {
  const spec = await isolated(patch.spec, cluster);
  const confined = await TokenImages.admit(cluster, spec, only);
  const contents = await sealContents(cluster, spec.name, patch.contents);
  const retagged: JobSpec = {
    ...spec,
    services: spec.services.filter(({ name, image }) =>
      present.spec.services.some((old) => old.name === name && old.image !== image),
    ),
  };
  const terms = { ifVersion: present.version, origin: present.origin, isNameGuessed: false, only };
  const put = { kind: "job-put", spec, ...terms, ...(contents[0] && { contents }) } as const;
  const { command, warnings } = await admitJob(put, cluster, {
    resolveImages: () =>
      confined?.resolve(retagged) ?? cluster.registries.resolve(retagged, cluster.left()),
  });
  await requireSnapshotRoom(command, cluster);
  const history = await cluster.read({ kind: "job-history", job: spec.name });
  const [{ commit, release } = {}] = z.array(versionSchema).parse(history.body);
  const stamp = { ...(commit && { commit }), ...(release && { release }), ...stamped.stamp };
  const done = await cluster.write(
    { ...command, ifVariables, stamp: { ...stamp, variables } },
    key,
  );
  const { changed, version } = writeSchema.parse(done.body);
  return { version: changed ? version : null, warnings };
}
