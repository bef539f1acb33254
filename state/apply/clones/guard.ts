import { type Fault, fault } from "../../../lib/errors.ts";
import { escapeFault } from "../../clones/escapes.ts";
import {
  type Clone,
  type ClonePlan,
  isAtWork,
  isolationOf,
  supersedes,
} from "../../data/clones.ts";
import { separated } from "../../clones/separation.ts";
import type { Command } from "../../command.ts";
import { CHANGED, type Outcome, refused } from "../../outcome.ts";
import { mayJoinOverlay } from "../../overlay/networks.ts";
import { problemOf } from "../../schemas/data-of.ts";
import { jobSpecSchema } from "../../schemas/jobs/job.ts";
import { isChosen } from "../../services/chosen.ts";
import type { JobSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { deployedJob } from "../jobs/deployments.ts";
import { usesOverlay } from "../overlay/job-overlay.ts";
import { cancelClone } from "./steps.ts";
import { overlapFault } from "../../clones/overlaps.ts";

/** Applies a command. Whoever deploys an isolated job, each of its versions is isolated. */
export function withIsolation(
  tables: Tables,
  command: Command,
  change: Change,
  apply: (command: Command) => Outcome,
): Outcome {
  if (tables.clones.rows.size === 0) return apply(command);
  if (command.kind === "job-remove" && cancelClone(tables, command.job, change)) return CHANGED;
  const name = command.kind === "one-off-create" ? command.job : deployedJob(command);
  const stale = command.kind === "job-put" ? renamedFault(tables, command.spec.name) : null;
  if (stale !== null) return refused(stale);
  const clone = name === null ? undefined : tables.clones.rows.get(name);
  if (clone === undefined) return namingRename(tables, command, apply(command));
  if (isAtWork(clone)) return refused(busyFault(clone));
  if (isolationOf(tables.data, clone.name) === undefined) return apply(command);
  const job = tables.jobs.rows.get(clone.name);
  if (command.kind === "job-put") {
    const spec = separated(command.spec, clone);
    const refusal =
      isolationFault(tables, clone, spec, (each) => isChosen(command.only, each)) ??
      (clone.purpose === "trial" ? null : overlapFault(tables.data, clone, spec));
    return refusal === null ? apply({ ...command, spec }) : refused(refusal);
  }
  if (command.kind === "service-put" || (command.kind === "job-restore" && !command.isolation)) {
    const hint = `Use \`orch run --name ${clone.name}\`, which keeps it so, or remove it with its data.`;
    return refused(fault("conflict", `Job "${clone.name}" is isolated`, hint, { job: name }));
  }
  if (job === undefined || (command.kind !== "job-start" && command.kind !== "one-off-create"))
    return apply(command);
  const starts = (service: string): boolean => service === (command.service ?? service);
  const refusal = isolationFault(tables, clone, job.spec, starts);
  return refusal === null ? apply(command) : refused(refusal);
}

/** The file of a renamed job still has the old name, and would start it with its old data. */
function renamedFault({ data }: Tables, job: string): Fault | null {
  const rename = data.clones.values().find((each) => each.of === job && supersedes(data, each));
  if (rename === undefined) return null;
  const { name } = rename;
  const message = `Job "${job}" was renamed to ${name}, which has its present data`;
  const hint = `Write \`name: ${name}\` into the file. To go back to the old job, run \`orch stop --wait ${name}\` and \`orch start ${job}\`.`;
  return fault("conflict", message, hint, { job, renamedTo: name });
}

/** The usual advice for a route that is taken would have the user rename the job once more. */
function namingRename(tables: Tables, command: Command, outcome: Outcome): Outcome {
  const isRouteTaken = outcome.kind === "refused" && "route" in outcome.fault.details;
  const stale = isRouteTaken && command.kind === "job-start" && renamedFault(tables, command.job);
  return stale ? refused(stale) : outcome;
}

export function busyFault({ name, of, purpose }: Clone): Fault {
  const work = purpose === "verify" ? `verifies the backup of ${of}` : `gets the data of ${of}`;
  const hint = `Wait for its end. \`orch job rm --force ${name}\` cancels it.`;
  return fault("conflict", `Job "${name}" ${work}`, hint, { job: name, isBusy: true });
}

/** Returns why these services would not be isolated if they ran. */
export function isolationFault(
  tables: Tables,
  plan: ClonePlan,
  spec: JobSpec,
  runs: (service: string) => boolean,
): Fault | null {
  const { name, purpose, allowed } = plan;
  if (purpose === "rename") return null;
  const problem = problemOf(jobSpecSchema, spec);
  if (problem !== null) return fault("invalid", `Job "${name}" cannot be isolated: ${problem}`, "");
  const services = spec.services.filter((each) => runs(each.name));
  const needsOverlay = !allowed.includes("outbound") && spec.services.some(mayJoinOverlay);
  const isOutside = needsOverlay && !usesOverlay(tables, tables.jobs.rows.get(name), spec, []);
  return escapeFault(plan, services) ?? (isOutside ? outsideFault(name) : null);
}

export function outsideFault(job: string): Fault {
  const message = `Job "${job}" runs outside the overlay, so nothing would stop its connections`;
  const hint =
    "`orch node inspect` says why a node has no overlay. A clone can do without it, with `--allow outbound`.";
  return fault("conflict", message, hint, { job });
}
