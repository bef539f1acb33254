/** The newest format of data folders that this version of orch reads and writes. */
export const DATA_FORMAT = 6;

/**
 * The oldest format that this version writes. A folder keeps it until its cluster is finalized, so
 * that the node can go back to the previous release.
 */
export const STARTING_DATA_FORMAT = 5;

/** From this format on, the log and its snapshots are sealed. */
export const SEALED_DATA_FORMAT = 6;

/**
 * The format that a folder needs before its node writes at this feature level. Each level has its
 * own, so that an older orch refuses the folder and does not take it for damaged.
 */
export function dataFormatAt(featureLevel: number): number {
  return Math.min(Math.max(featureLevel + 1, STARTING_DATA_FORMAT), DATA_FORMAT);
}
