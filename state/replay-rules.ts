/*
 * The rules of `apply` that came with feature levels 2 to 4. No cluster works below level 4, but a
 * data folder may hold entries that were logged there, and they must lead to the same state as
 * when they were first applied. The recorded logs in test/releases/ guard each of these rules.
 */

interface Rule {
  /** The feature level that introduced the rule. */
  readonly level: 2 | 3 | 4;
  /** What an entry below that level did instead. */
  readonly before: string;
}

export const REPLAY_RULES = {
  "unstarted-lost-tasks": {
    level: 2,
    before: "A lost task counted as started, so its volumes counted as used.",
  },
  "batch-restart-policy": {
    level: 2,
    before: "A new restart policy gave a batch service a new version.",
  },
  "indirect-stop-order": {
    level: 2,
    before: "A stopped service waited only for the services that depend on it directly.",
  },
  "home-paths": {
    level: 2,
    before: "A relative path in the job's home tied its service to the submitting node.",
  },
  "move-trials": {
    level: 2,
    before: "The replacement of a moving task had no trial, and gave way if that task returned.",
  },
  "declared-names": {
    level: 2,
    before: "A node's record did not keep the name that the node had asked for.",
  },
  "bare-facts": { level: 2, before: "A node's facts could set other fields of its record." },
  "former-addresses": {
    level: 2,
    before: "A service that was removed and added again got a new address.",
  },
  "anonymous-data-warning": {
    level: 2,
    before: "A move left anonymous volumes behind without an event.",
  },
  "one-start": { level: 2, before: "Work that must start only once could start again." },
  "ingress-names": {
    level: 2,
    before: "Configs and secrets with the reserved names of the ingress were refused.",
  },
  "reserved-secrets": {
    level: 3,
    before: "Secrets with the reserved names of receivers, routes and backups were refused.",
  },
  "outdated-volumes": {
    level: 3,
    before: "A volume that was found on another node never became outdated.",
  },
  "forgotten-data": { level: 3, before: "Data that a user gave up was not listed as kept." },
  deployments: { level: 3, before: "A request to run a job began no deployment." },
  "joint-rollback": { level: 3, before: "Each service paused and rolled back by itself." },
  "failed-task": { level: 3, before: "The failure of a rollout did not name its task." },
  "cleared-versions": {
    level: 3,
    before: "A job did not record which versions had passed their steps.",
  },
  "removed-nodes": { level: 3, before: "The cluster did not remember the ids of removed nodes." },
  "job-parts": { level: 3, before: "A change of one service was checked against its whole job." },
  "forgiven-attempts": {
    level: 3,
    before: "A long run did not forgive a task's earlier attempts.",
  },
  "partial-hashes": {
    level: 3,
    before: "The hash got a whole job and its whole history, not only what had changed.",
  },
  "created-index": { level: 3, before: "A job did not record the index of its creation." },
  "site-grants": { level: 4, before: "The grants `site` and `snapshots` did not exist." },
  "copies-by-token": { level: 4, before: "A deploy token could not ask for a copy." },
  "kept-anonymous-volumes": {
    level: 4,
    before: "An anonymous volume that a version gave up was not listed as kept.",
  },
  "inherited-protection": {
    level: 4,
    before: "An anonymous volume did not inherit the protection of the mount around it.",
  },
  "backup-findings": {
    level: 4,
    before: "A backup target did not record its rounds or its damage.",
  },
  "lasting-install": {
    level: 4,
    before: "A rescue ended every install of its data, and a stalled one held all kept data.",
  },
  "confirmed-disks": {
    level: 4,
    before: "Data counted as set aside or deleted without the result of its node.",
  },
  lineage: {
    level: 4,
    before: "Data had no lineage, and no task recorded that it was failing when it was stopped.",
  },
  "unlisted-captures": { level: 4, before: "A capture that no record listed stayed on its node." },
  "job-snapshots": { level: 4, before: "A deployment took no snapshot." },
  "shared-paths": {
    level: 4,
    before: "A move left behind the other jobs that have files in its paths.",
  },
  "waiting-for-steps": {
    level: 4,
    before: "A data operation did not wait for a step of its job that mounts no data.",
  },
  succession: {
    level: 4,
    before: "Only a machine that joined once more, after it was declared down, inherited its data.",
  },
  "kept-slots": { level: 4, before: "A rollback did not set `keepsSlots`." },
  "release-answers": { level: 4, before: "A rollout kept no answers of its routes." },
  "ended-work": { level: 4, before: "Work that had ended got a turn to move, and ran again." },
  "late-rollouts": {
    level: 4,
    before: "A rollout began only with its version, so an outdated task was not kept for one.",
  },
  "removal-marks": {
    level: 4,
    before: "The tasks of a node that was removed by force were not marked as moving.",
  },
  "queued-boot": { level: 4, before: "A request for a reboot did not name the boot to end." },
  "returned-drain": {
    level: 4,
    before: "A returned task that was not kept stopped without draining.",
  },
  "first-start": {
    level: 4,
    before: "A task's first start on its data had no protection against being cut off.",
  },
  "page-domain": { level: 4, before: "The config of the published page reserved no domain." },
} as const satisfies Readonly<Record<string, Rule>>;

/** Whether an entry that is applied at this feature level was logged before the rule existed. */
export function predates(featureLevel: number, rule: keyof typeof REPLAY_RULES): boolean {
  return featureLevel < REPLAY_RULES[rule].level;
}
