import type { Mutant } from "./mutant.ts";
import type { SimOptions } from "./options.ts";

/** The other runs skip the drill, or spend most of their time before it. */
function spoils(run: SimOptions): boolean {
  const isCostly = run.hasKinds || run.hasOverlay || run.requestEveryMs < 250;
  const keepsSize = run.churnEveryMs === null && run.rareEveryMs === null;
  return run.spoilsData && run.nodes >= 2 && run.nodes <= 3 && keepsSize && !isCostly;
}

/** Bugs in the lineage of data, and in the snapshots of jobs. */
export const LINEAGE_MUTANTS: readonly Mutant[] = [
  {
    rule: "decision 0131",
    name: "a disk that has gone back is not noticed",
    needs: spoils,
    file: "state/data/lineage.ts",
    find: '< mark) return "older";',
    replace: '< -1) return "older";',
  },
  {
    rule: "decision 0131",
    name: "an empty folder counts as a branch",
    needs: spoils,
    file: "state/data/lineage.ts",
    find: 'else if (sight.isEmpty && !mayBeEmpty) return "empty";',
    replace: "",
  },
  {
    rule: "decision 0131",
    name: "a break is not recorded",
    needs: spoils,
    file: "state/apply/data/lineage.ts",
    find: "{ ...known, break: found }",
    replace: "known",
  },
  {
    rule: "decision 0131",
    name: "the copies of a branch replace those from before it",
    needs: spoils,
    file: "state/apply/data/lineage.ts",
    find: "if (isBranch) setCopiesAside(tables, record, change);",
    replace: "",
  },
  {
    rule: "decision 0131",
    name: "the copies of accepted data replace those from before it",
    needs: spoils,
    file: "state/apply/data/acceptance.ts",
    find: "setCopiesAside(tables, record, change);",
    replace: "",
  },
  {
    rule: "decision 0131",
    name: "the backups of a branch replace those from before it",
    needs: spoils,
    file: "node/features/backups/retention.ts",
    find: "[group, ...lives.slice(0, 1 + EARLIER_LIVES)]",
    replace: "[group]",
  },
  {
    rule: "decision 0131",
    name: "the backups of a clone are pruned unasked",
    needs: spoils,
    file: "node/features/backups/writers.ts",
    find: '? "accepted" : "foreign"',
    replace: '? "accepted" : "accepted"',
  },
  {
    rule: "decision 0131",
    name: "a copy from failing services replaces the last good one",
    needs: spoils,
    file: "state/apply/data/generations.ts",
    find: "isBetter(copy)",
    replace: "false",
  },
  {
    rule: "decision 0131",
    name: "a backup from failing services replaces the last good one",
    needs: spoils,
    file: "node/features/backups/retention.ts",
    find: "if (ends.some(isFromFailing))",
    replace: "if (false)",
  },
  {
    rule: "decision 0131",
    name: "an automatic recovery does not record its loss",
    needs: spoils,
    file: "state/apply/data/lineage.ts",
    find: "if (!operation.isScheduled) return",
    replace: "return",
  },
  {
    rule: "decision 0131",
    name: "installed data is compared with the folder that it replaces",
    needs: spoils,
    file: "state/apply/data/lineage.ts",
    find: "index: change.index, parts: {},",
    replace: "index: change.index, parts: lineageOf(record).parts,",
  },
  {
    rule: "decision 0131",
    name: "an upgrade mistakes the known folders for new ones",
    needs: spoils,
    file: "state/data/watches.ts",
    find: "[id, { folder }]",
    replace: "[id, { folder: id }]",
    unfound:
      "only a data folder from before release 0.4.0 has such records; found by `state/apply/data/lineage.test.ts`",
  },
  {
    rule: "decision 0132",
    name: "a new task does not wait for its snapshot",
    needs: spoils,
    file: "state/apply/plan.ts",
    find: "return makeDue(tables, task.job, change);",
    replace: "makeDue(tables, task.job, change);",
  },
  {
    rule: "decision 0132",
    name: "a migration gets no snapshot",
    needs: spoils,
    file: "state/apply/data/snapshot-requests.ts",
    find: "isMigration || hasOtherImage(old, each)",
    replace: "!isMigration && hasOtherImage(old, each)",
  },
  {
    rule: "decision 0132",
    name: "an automatic snapshot has no time limit",
    needs: spoils,
    file: "state/data/verdict.ts",
    find: "now < sinceMs + limitMs",
    replace: "true",
  },
  {
    rule: "decision 0132",
    name: "the last good snapshot gives way while the services fail",
    needs: spoils,
    file: "state/job-snapshots/snapshots.ts",
    find: "isFailing ? [good, ran, undo] : isBadRelease ? [undo] : []",
    replace: "[]",
  },
  {
    rule: "decision 0132",
    name: "a restore returns the data without its version",
    needs: spoils,
    file: "state/apply/job-snapshots/restore.ts",
    find: "isOfJob(tables, snapshot) ? snapshot.version : job.version",
    replace: "job.version",
  },
  {
    rule: "decision 0132",
    name: "a restore stops only the tasks with data",
    needs: spoils,
    file: "state/data/verdict.ts",
    find: "stopping ? state.tasksOfJob(stopping.job) : []",
    replace: "[]",
  },
  {
    rule: "decision 0132",
    name: "a restore deletes the data that it replaces",
    needs: spoils,
    file: "state/apply/data/steps.ts",
    find: "tables.keptData.put({ ...row, bytes });",
    replace:
      "tables.keptData.put({ ...row, dropped: { index: change.index, atMs: change.timeMs } });",
  },
  {
    rule: "decision 0147",
    name: "an update goes back although it has converted data",
    needs: spoils,
    file: "state/apply/jobs/comparison.ts",
    find: "const file = result.rewritten ??",
    replace: "const file = result.added ??",
  },
  {
    rule: "decision 0147",
    name: "a release goes on although its snapshot has failed",
    needs: spoils,
    file: "state/apply/data/snapshot-requests.ts",
    find: "(release.isStrict || ",
    replace: "(",
  },
];
