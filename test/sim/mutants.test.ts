import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { DATA_MUTANTS } from "./mutants-data.ts";
import { LEASE_MUTANTS } from "./mutants-lease.ts";
import { LINEAGE_MUTANTS } from "./mutants-lineage.ts";
import { NODE_MUTANTS } from "./mutants-node.ts";
import { OVERLAY_MUTANTS } from "./mutants-overlay.ts";
import { RAFT_MUTANTS } from "./mutants-raft.ts";
import { REPLICA_MUTANTS } from "./mutants-replicas.ts";
import { VITALS_MUTANTS } from "./mutants-vitals.ts";

const MUTANTS = [
  ...RAFT_MUTANTS,
  ...NODE_MUTANTS,
  ...LEASE_MUTANTS,
  ...OVERLAY_MUTANTS,
  ...VITALS_MUTANTS,
  ...DATA_MUTANTS,
  ...LINEAGE_MUTANTS,
  ...REPLICA_MUTANTS,
].map(({ name, file, find }) => {
  return { name, file, find };
});

test.each(MUTANTS)(
  "the code that the planted bug replaces occurs exactly once: $name",
  ({ file, find }) => {
    const source = readFileSync(new URL(`../../${file}`, import.meta.url), "utf8");
    expect(source.split(find)).toHaveLength(2);
  },
);
