import type { Mutant } from "./mutant.ts";

/** Bugs in the rules for replica sets. */
export const REPLICA_MUTANTS: readonly Mutant[] = [
  {
    rule: "decision 0105",
    name: "a lost task stays active",
    needs: (run) => run.hasReplicas,
    file: "state/apply/nodes/nodes.ts",
    find: "...withActivity(task, false, change.timeMs),",
    replace: "...task,",
  },
  {
    rule: "decision 0105",
    name: "a replica is taken away while another one is unhealthy",
    needs: (run) => run.hasReplicas,
    file: "state/data/disruption.ts",
    find: 'if (unhealthy !== undefined) return { code: "unhealthy", slot: unhealthy.slot };',
    replace: "",
  },
  {
    rule: "decision 0105",
    name: "the active replica does not wait for the others",
    needs: (run) => run.hasReplicas,
    file: "state/data/disruption.ts",
    find: "if (task.isActive !== true || task.trial !== undefined) return null;",
    replace: "return null;",
  },
  {
    rule: "decision 0105",
    name: "a replica starts empty while another one is away",
    needs: (run) => run.hasReplicas,
    file: "state/data/empty-start.ts",
    find: 'if (unhealthy !== undefined) return { refusal: "unhealthy", slot: unhealthy.slot };',
    replace: "",
  },
];
