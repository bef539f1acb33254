import type { Mutant } from "./mutant.ts";
import { DATA_MUTANTS } from "./mutants-data.ts";
import { LEASE_MUTANTS } from "./mutants-lease.ts";
import { LINEAGE_MUTANTS } from "./mutants-lineage.ts";
import { MIRROR_MUTANTS } from "./mutants-mirror.ts";
import { NODE_MUTANTS } from "./mutants-node.ts";
import { OVERLAY_MUTANTS } from "./mutants-overlay.ts";
import { RAFT_MUTANTS } from "./mutants-raft.ts";
import { REPLICA_MUTANTS } from "./mutants-replicas.ts";
import { VITALS_MUTANTS } from "./mutants-vitals.ts";

export const MUTANTS: readonly Mutant[] = [
  ...RAFT_MUTANTS,
  ...NODE_MUTANTS,
  ...LEASE_MUTANTS,
  ...OVERLAY_MUTANTS,
  ...VITALS_MUTANTS,
  ...DATA_MUTANTS,
  ...LINEAGE_MUTANTS,
  ...REPLICA_MUTANTS,
  ...MIRROR_MUTANTS,
];
