import type { CloneView } from "../../../contract/data/clones.ts";
import { present } from "../../../lib/assert.ts";
import { type Fault, fault, faultOf, OrchError } from "../../../lib/errors.ts";
import {
  planClone,
  presentSource,
  snapshotSource,
  type Source,
} from "../../../scheduler/data/clone-plan.ts";
import { busyFault } from "../../../state/apply/clones/guard.ts";
import { dataOf } from "../../../state/apply/configs/pins.ts";
import { awaitsFirstBackup, earlyFault, openVerification } from "../../../state/clones/proofs.ts";
import { barePlan } from "../../../state/data/clones.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { configKey } from "../../../state/configs/config.ts";
import { storedFiles } from "../../../state/configs/stored-files.ts";
import { snapshotsOf } from "../../../state/job-snapshots/snapshots.ts";
import type { Job } from "../../../state/jobs/job.ts";
import { missingJob } from "../../../state/jobs/missing-job.ts";
import type { JobContent, JobSpec } from "../../../state/spec.ts";
import { cloneView } from "../../core/views/data/clones.ts";
import { presentState, type TaskContext, write } from "./context.ts";
import type { CloneTask } from "./requests.ts";
import { listingOf, targetNamed } from "./targets.ts";
import { backupSource, latestTarget } from "./clone-source.ts";
import { jobSecretName } from "../../../state/names.ts";

/** Plans a clone and puts it into the log, from where the cluster completes it. */
export async function beginClone(context: TaskContext, task: CloneTask): Promise<CloneView> {
  const { purpose, of, key, input } = task;
  const { name, target } = input;
  const state = await presentState(context);
  // A request is repeated when its manager dies.
  if (state.clones.get(name)?.key !== key) {
    const rival = purpose === "verify" ? openVerification(state) : undefined;
    if (rival !== undefined) throw new OrchError(busyFault(rival));
    const [job, from] = [state.jobs.get(of), target && targetNamed(state, target)];
    const early = purpose === "verify" && job && from && earlyFault(state, job, from);
    if (early) throw new OrchError(early);
    await create(context, task).catch(async (error: unknown) => {
      const failure = faultOf(error);
      if (purpose !== "verify" || target === undefined || isPassing(failure, context)) throw error;
      // Other conditions report a backup that was never made.
      if (failure.code === "not-found" && job && awaitsFirstBackup(state, job, target)) throw error;
      const source = { kind: "backup", target } as const;
      const plan = { ...barePlan({ name, of, purpose }), key, source };
      await write(context, { kind: "clone-fail", plan, failure });
    });
  }
  const after = await presentState(context);
  return cloneView(after, present(after.clones.get(name), "the clone has a record"));
}

/** Whether a failure says nothing about the backup. */
function isPassing({ code, details }: Fault, { signal }: TaskContext): boolean {
  const isOfCluster = ["no-manager", "unknown", "overloaded"].includes(code);
  return isOfCluster || details["isBusy"] === true || signal.aborted;
}

async function create(context: TaskContext, task: CloneTask): Promise<void> {
  const { purpose, of, key, input, stamp, token } = task;
  const source = accepted(await sourceOf(context, task));
  const state = await presentState(context);
  const { name, domain = null, allowed = [], without = [] } = input;
  const wish = { name, of, purpose, key, domain, allowed: [...new Set(allowed)], without };
  const { plan, spec } = accepted(planClone(state, jobNamed(state, of), wish, source));
  const contents = await contentsFor(context, state, of, spec);
  const command = { kind: "clone-create", plan, spec, contents, ...(stamp && { stamp }) } as const;
  await write(context, command, token === undefined ? { isByAdmin: true } : { token });
  if (purpose !== "verify") await copyVariables(context, state, of, name);
}

/** The copy has its original's values anyway, and its next `orch run` needs them. */
async function copyVariables(
  context: TaskContext,
  { secrets, branches }: ClusterState,
  of: string,
  job: string,
): Promise<void> {
  const [name, original] = [jobSecretName("env", job), secrets.get(jobSecretName("env", of))];
  if (original === undefined || secrets.has(name) || branches.has(job)) return;
  const data = await context.vault.seal(name, context.vault.open(original.name, original.data));
  await write(context, { kind: "secret-put", name, data, labels: original.labels, ifVersion: 0 });
}

function accepted<Result extends object>(result: Result | Fault): Result {
  if ("code" in result) throw new OrchError(result);
  return result;
}

function jobNamed({ jobs }: ClusterState, name: string): Job {
  return accepted(jobs.get(name) ?? missingJob(name, jobs));
}

/** With a time, the newer of the last snapshot and the last backup wins. */
async function sourceOf(context: TaskContext, task: CloneTask): Promise<Source | Fault> {
  const { purpose, of, input } = task;
  const state = await presentState(context);
  const job = jobNamed(state, of);
  if (input.snapshot !== undefined) return snapshotSource(state, of, input.snapshot);
  if ((input.atMs ?? input.target) === undefined)
    return presentSource(state, job, purpose === "rename");
  const { atMs = Infinity, target = latestTarget(state, job) } = input;
  const snapshot = snapshotsOf(state, of).find(
    (each) => !input.target && each.isComplete && each.atMs + state.dateOffsetMs <= atMs,
  );
  const listing = target && (await listingOf(context, targetNamed(state, target)));
  const backup = listing
    ? backupSource(state, job, targetNamed(state, target), listing, input.atMs)
    : fault(
        "not-found",
        `Job "${of}" has no snapshot that is so old, and no backup`,
        `\`orch snapshot ls ${of}\` lists its snapshots.`,
      );
  const backupMs = "code" in backup ? -Infinity : (backup.dataAtMs ?? 0);
  return snapshot && snapshot.atMs >= backupMs ? snapshotSource(state, of, snapshot.id) : backup;
}

/** A secret opens only under its own name, so each is sealed anew. */
async function contentsFor(
  { vault }: TaskContext,
  state: ClusterState,
  of: string,
  spec: JobSpec,
): Promise<readonly JobContent[]> {
  const contents = new Map<string, JobContent>();
  for (const { kind, name, version, external } of spec.services.flatMap(storedFiles)) {
    const config = (kind === "config" ? state.configs : state.secrets).get(configKey(of, name));
    const stored = external || config === undefined ? null : dataOf(config, version);
    if (stored === null) continue;
    const data =
      kind === "config"
        ? stored
        : await vault.seal(configKey(spec.name, name), vault.open(configKey(of, name), stored));
    contents.set(`${kind} ${name}`, { kind, name, data });
  }
  return [...contents.values()];
}
