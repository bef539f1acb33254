import { present } from "../../../lib/assert.ts";
import { type Fault, fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import type { Job } from "../../jobs/job.ts";
import { openRollout } from "../../jobs/rollout.ts";
import { isBehindFailedStep, isCleared } from "../../jobs/steps.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import { problemOf } from "../../schemas/data-of.ts";
import { MAX_WEIGHT } from "../../schemas/placement.ts";
import { serviceSchema } from "../../schemas/services/service.ts";
import {
  PRIMARY_SLOT,
  type Reference,
  referencesOf,
  withReferences,
} from "../../schemas/services/sidecar.ts";
import { oneOffService } from "./one-off-service.ts";
import type { ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isLive, type Task } from "../../tasks/task.ts";
import { joinOverlay } from "../overlay/job-overlay.ts";
import { beingRemoved, find, noSuchTask } from "./jobs.ts";
import { checkSwarmNames } from "../swarm/names.ts";

/* A one-off command is a job of its own, so its service's job never changes (decision 0084). */

/** Creates the job of a one-off command. Its task does not start before `one-off-start`. */
export function applyOneOffCreate(
  tables: Tables,
  command: CommandOf<"one-off-create">,
  change: Change,
): Outcome {
  const { name } = command;
  const owner = find(tables, command.job, command.service);
  if ("code" in owner) return refused(owner);
  if (owner.removing) return refused(beingRemoved(owner.name));
  if (tables.jobs.rows.has(name))
    return refused(fault("conflict", `Job "${name}" already exists`, "Try again.", { job: name }));
  const newest = present(
    owner.spec.services.find((each) => each.name === command.service),
    "the job has the service",
  );
  // The new code of a paused update must not run without its migration.
  const serving = isBehindFailedStep(owner, newest) ? openRollout(owner, newest.name)?.from : null;
  const source = serving && !isCleared(owner, newest.name) ? serving.spec : newest;
  const service = placed(tables, owner, source, oneOffService(source, command));
  if ("code" in service) return refused(service);
  const problem = source.oneOff ? "it is a one-off command" : problemOf(serviceSchema, service);
  if (problem !== null) {
    const message = `The command cannot run like ${owner.name}.${source.name}: ${problem}`;
    return refused(fault("invalid", message, "", { job: owner.name, service: source.name }));
  }
  const bare = { name, services: [service] };
  const spec =
    checkSwarmNames(tables, bare) ??
    joinOverlay(tables, undefined, bare, { stopped: [], staysOutside: !source.overlay });
  if ("code" in spec) return refused(spec);
  const job: Job = {
    name,
    // The name is not used again, so the job need not raise the first version of later jobs.
    version: 1,
    spec,
    origin: null,
    stopped: [],
    removing: false,
    serviceVersions: { [service.name]: 1 },
    createdAtMs: change.timeMs,
    updatedAtMs: change.timeMs,
    modifiedIndex: change.index,
    ...(owner.foundPaths && { foundPaths: owner.foundPaths }),
    ...(owner.confinement && { confinement: owner.confinement }),
  };
  tables.putJob(job, change, null, `version 1 runs a command like ${owner.name}.${source.name}`);
  return { kind: "done", changed: true, version: 1 };
}

/**
 * Lets the command prefer the node of its service, which has the image and the engine's networks.
 * Data on another node still wins. The command of a sidecar must join the primary's container.
 */
function placed(
  tables: Tables,
  owner: Job,
  source: ServiceSpec,
  service: ServiceSpec,
): ServiceSpec | Fault {
  const references: Reference[] = [];
  const constraints = [...service.constraints];
  for (const reference of referencesOf(service.options)) {
    if (reference.kind === "container") {
      references.push(reference);
      continue;
    }
    const primary = tables.tasks.ofSlot(owner.name, reference.name, PRIMARY_SLOT).at(-1);
    const isUsable = primary?.state === "running" || reference.option === "volumesFrom";
    if (!isUsable || !primary?.node || primary.containerId === undefined) {
      const name = `${owner.name}.${reference.name}`;
      const message = `${owner.name}.${source.name} uses the container of ${name}, which does not run`;
      return fault("conflict", message, `Run \`orch start ${name}\`.`, { job: owner.name });
    }
    references.push({ ...reference, kind: "container", name: primary.containerId });
    constraints.push({ attribute: "node.id", operator: "==", value: primary.node });
  }
  const home = homeOf(tables.tasks.ofJob(owner.name), source);
  const wish = { attribute: "node.id", operator: "==", weight: MAX_WEIGHT } as const;
  return {
    ...service,
    options: withReferences(service.options, references),
    constraints,
    ...(home !== null && { affinity: [{ ...wish, value: home }] }),
  };
}

/** The node of the service's first task, or else that of another task of its job. */
function homeOf(tasks: readonly Task[], { name }: ServiceSpec): string | null {
  const rank = (task: Task): number => (task.service === name ? 0 : 2) + (isLive(task) ? 0 : 1);
  const [first] = tasks
    .filter(({ startedAtMs }) => startedAtMs !== null)
    .toSorted((a, b) => rank(a) - rank(b) || a.slot - b.slot || (a.id < b.id ? 1 : -1));
  return first?.node ?? null;
}

/** Lets the task of a one-off command start. Nothing else does, so the command runs only once. */
export function applyOneOffStart(
  tables: Tables,
  command: CommandOf<"one-off-start">,
  change: Change,
): Outcome {
  const task = tables.tasks.all.get(command.task);
  if (task === undefined) return refused(noSuchTask(command.task));
  const isOneOff = task.spec.oneOff !== undefined;
  if (isOneOff && task.released !== null) return UNCHANGED;
  const isFirst = tables.tasks.ofJob(task.job).every(({ released }) => released === null);
  if (!isOneOff || !isFirst || !isLive(task) || task.node === null) {
    const message = `Task ${task.id} is not a one-off command that waits on its node for its start`;
    const hint = `\`orch ps --all ${task.job}\` shows its state.`;
    return refused(fault("conflict", message, hint, { task: task.id }));
  }
  const released = { ...task, released: task.attempts, modifiedIndex: change.index };
  tables.putTask(released, change, "started by a user");
  return CHANGED;
}
