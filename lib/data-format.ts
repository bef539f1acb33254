/** The format of the data folders that this version of orch writes. */
export const DATA_FORMAT = 2;
