import { asksOf } from "../../state/services/devices.ts";
import { same } from "../../state/equal.ts";
import { ingressHost } from "../../state/overlay/membership.ts";
import { priorityOf } from "../../state/jobs/priority.ts";
import { isBatch } from "../../state/services/slots.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Task } from "../../state/tasks/task.ts";
import type { Rule } from "./node-draft.ts";

/** Keeps tasks away from the room that a pending task has claimed. */
export function claimRules(service: ServiceSpec): readonly Rule[] {
  const isKeptAway = (claimant: Task): boolean => keepsAway(claimant, service);
  return [
    {
      name: "claimed",
      sparesPlain: true,
      passes: ({ claimants }) => claimants.length === 0 || !claimants.some(isKeptAway),
      exclusion: ({ length }) => ({ filter: "claimed", nodes: length }),
    },
  ];
}

function keepsAway({ claim, spec }: Task, service: ServiceSpec): boolean {
  if (claim === undefined || !compete(spec, service)) return false;
  if (claim.waitsFor === "victims") return priorityOf(service) < claim.priority;
  // This wait can take hours, and a service must be able to replace its tasks in that time.
  if (!isBatch(service) || priorityOf(service) > claim.priority) return false;
  return !same(spec.reservations, service.reservations) || !same(asksOf(spec), asksOf(service));
}

const NEEDS: readonly ((service: ServiceSpec) => boolean)[] = [
  ({ reservations }) => reservations.cpuMilli > 0,
  ({ reservations }) => reservations.memoryMib > 0,
  ({ reservations }) => reservations.diskMib > 0,
  (service) => asksOf(service).length > 0,
  (service) => service.ports.some((_, i) => ingressHost(service, i) === null),
];

/** Whether tasks of two services need the same kind of room. */
export function compete(a: ServiceSpec, b: ServiceSpec): boolean {
  return NEEDS.some((needs) => needs(a) && needs(b));
}
