import type { Mutant } from "./mutant.ts";

const ALL = {
  rule: "decision 0135",
  needs: (run) => run.hasVitals && run.nodes >= 3 && run.nodes <= 9,
} satisfies Partial<Mutant>;

/** Planted bugs in how sick nodes are found and treated. */
export const VITALS_MUTANTS: readonly Mutant[] = [
  {
    ...ALL,
    name: "the complaint of a sick observer condemns a healthy node",
    quickSeed: 148,
    file: "node/core/vitals/diagnosis.ts",
    find: "...(isSeen ? witnesses : [])",
    replace: "...(complaints.get(id) ?? [])",
  },
  {
    ...ALL,
    name: "a degraded node returns as soon as it looks well",
    quickSeed: 168,
    file: "node/core/vitals/treatment.ts",
    find: "facts.calmMs(node.id) >= calmMs",
    replace: "calmMs > 0",
  },
  {
    ...ALL,
    name: "a relapse does not lengthen the calm time",
    file: "node/core/vitals/treatment.ts",
    find: "old.relapses + 1",
    replace: "0",
  },
];
