/** How a damaged repository is repaired. The nodes say it, and so does the condition. */
export const REPAIR_HINT: string =
  "Repair it with restic 0.17 or later, on any machine. Run `restic check --read-data`, and any `restic repair packs` that it prints. Then run `restic repair index` and `orch backup run`, which stores lost files again if the nodes have them. If damage remains, give up the incomplete snapshots with `restic repair snapshots --forget`, and back up again.";
