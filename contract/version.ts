/** Has the release of the answering node, in each answer to a caller who is let in. */
export const VERSION_HEADER = "orch-version";
