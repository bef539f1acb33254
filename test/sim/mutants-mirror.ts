import type { Mutant } from "./mutant.ts";

const MIRROR = { rule: "decision 0151", focus: "mirror" } as const;

/** Bugs in the protocol of mirror sets. */
export const MIRROR_MUTANTS: readonly Mutant[] = [
  {
    ...MIRROR,
    name: "an owner goes on alone before the log has dropped its mirror",
    file: "runtime/worker/mirror.ts",
    find: "link !== null && link.epoch < epoch",
    replace: 'link !== null && (link.epoch < epoch || link.state === "broken")',
  },
  {
    ...MIRROR,
    name: "an owner mounts its image anew beside a current mirror",
    file: "runtime/worker/mirror.ts",
    find: 'isMounted ? { report: "mount-lost" } : "open"',
    replace: '"open"',
  },
  {
    ...MIRROR,
    name: "a promoted mirror does not shut the old owner out",
    file: "runtime/worker/mirror.ts",
    find: "seen.servedEpoch !== null && seen.servedEpoch !== epoch",
    replace: 'role !== "owner" && seen.servedEpoch !== null && seen.servedEpoch !== epoch',
  },
  {
    ...MIRROR,
    name: "a mirror becomes current before it has caught up",
    file: "runtime/worker/mirror.ts",
    find: 'link.state === "synced" && !mirror.isCurrent',
    replace: "!mirror.isCurrent",
  },
  {
    ...MIRROR,
    name: "a set is retired while it has volumes",
    file: "state/data/mirror-sets.ts",
    find: "[recordsIn, keptIn, operationsIn]",
    replace: "[keptIn, operationsIn]",
  },
  {
    ...MIRROR,
    name: "a mirror that catches up counts as current when its owner loses the mount",
    file: "state/apply/data/mirror-sets.ts",
    find: "mirror?.isCurrent === true ? sound : withoutMirror(sound)",
    replace: "{ ...sound, mirror: mirror && { ...mirror, isCurrent: true } }",
  },
  {
    ...MIRROR,
    name: "an image from an earlier epoch is mounted",
    file: "runtime/worker/mirror.ts",
    find: " && seen.epoch >= wholeEpoch",
    replace: "",
  },
  {
    ...MIRROR,
    name: "an owner formats the only image again",
    file: "state/apply/data/mirror-sets.ts",
    find: "const lost = { epoch: epoch + 1,",
    replace: "const lost = { ...(!mirror?.isCurrent && { wholeEpoch: 0 }), epoch: epoch + 1,",
  },
  {
    ...MIRROR,
    name: "a set is retired while it has snapshots",
    file: "state/data/mirror-sets.ts",
    find: "[recordsIn, keptIn, operationsIn]",
    replace: "[recordsIn, operationsIn]",
  },
  {
    ...MIRROR,
    name: "a task with mirrored data needs a lease",
    file: "runtime/worker/assignment.ts",
    find: 'leased: spec.partition === "at-most-one",',
    replace: 'leased: spec.partition === "at-most-one" || task.mirrored !== undefined,',
  },
  {
    ...MIRROR,
    name: "a mirror does not take over from an owner that is down",
    file: "scheduler/data/mirrors.ts",
    find: "!isReady(state, owner) || ",
    replace: "",
  },
  {
    ...MIRROR,
    name: "tasks go on with a mount that has ended",
    file: "state/apply/data/mirror-sets.ts",
    find: 'stopUsers(tables, set, "its mirrored data is no longer mounted", change);',
    replace: "",
  },
];
