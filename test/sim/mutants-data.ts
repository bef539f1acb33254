import type { Mutant } from "./mutant.ts";

/** Bugs in moves, copies and recoveries of data. */
export const DATA_MUTANTS: readonly Mutant[] = [
  {
    rule: "decision 0103",
    name: "a task starts at the source while the last changes are sent",
    needs: (run) => run.movesData,
    file: "state/data/verdict.ts",
    find: '["stop", "final", "install", "remove"]',
    replace: '["stop", "install", "remove"]',
  },
  {
    rule: "decision 0103",
    name: "a move sends the last changes before its tasks have ended",
    needs: (run) => run.movesData,
    file: "state/data/verdict.ts",
    find: "if (task === undefined) return null;",
    replace: 'if (task?.desired !== "running") return null;',
  },
  {
    rule: "decision 0103",
    name: "the owner changes although the last pass has failed",
    needs: (run) => run.movesData,
    file: "state/data/verdict.ts",
    find: "if (failure !== undefined) return",
    replace: 'if (failure !== undefined && phase !== "final") return',
  },
  {
    rule: "decision 0103",
    name: "a copy that has failed is recorded",
    needs: (run) => run.movesData,
    quickSeed: 21,
    file: "state/apply/data/generations.ts",
    find: "failure || !tables.nodes.rows.has(node)",
    replace: "!tables.nodes.rows.has(node)",
  },
  {
    rule: "decision 0103",
    name: "a failed copy deletes the last good one",
    needs: (run) => run.movesData,
    file: "state/apply/data/steps.ts",
    find: "if (mayHaveFetched) dropWork(tables, arriving(volume), node, change, generation);",
    replace:
      "if (!isDone) for (const row of tables.keptData.rows.values()) tables.keptData.put({ ...row, dropped: { index: change.index, atMs: change.timeMs } });",
  },
  {
    rule: "decision 0103",
    name: "an automatic recovery takes a copy of any age",
    needs: (run) => run.movesData,
    file: "scheduler/data/recovery.ts",
    find: "now - atMs <= recover.maxAgeMs",
    replace: "true",
  },
  {
    rule: "decision 0103",
    name: "an automatic recovery does not wait for the leases of all writers",
    needs: (run) => run.movesData,
    file: "scheduler/data/recovery.ts",
    find: "givenUpAtMs(owner, waitMs)",
    replace: "givenUpAtMs(owner, 0)",
    unfound:
      "the next task waits for the lease as well; found by `scheduler/data/operations.test.ts`",
  },
  {
    rule: "decision 0103",
    name: "a recovery lets newer copies be replaced",
    needs: (run) => run.movesData,
    file: "state/apply/data/steps.ts",
    find: 'tables.keptData.put({ ...copy, kind: "aside" });',
    replace: "continue;",
  },
  {
    rule: "decision 0103",
    name: "the data of the old owner is deleted",
    needs: (run) => run.movesData,
    quickSeed: 1,
    file: "state/apply/data/steps.ts",
    find: "tables.keptData.put(left);",
    replace:
      "tables.keptData.put({ ...left, dropped: { index: change.index, atMs: change.timeMs } });",
  },
];
