/** The newest format of data folders that this version of orch reads and writes. */
export const DATA_FORMAT = 6;

/**
 * The format of a new or migrated folder. The folder keeps it until its node writes at feature
 * level 2, so that the node can go back to an older orch.
 */
export const STARTING_DATA_FORMAT = 2;

/**
 * The format that a folder needs before its node writes at this feature level. Each level has its
 * own, so that an older orch refuses the folder and does not take it for damaged.
 */
export function dataFormatAt(featureLevel: number): number {
  return Math.min(Math.max(featureLevel + 1, STARTING_DATA_FORMAT), DATA_FORMAT);
}
