/**
 * The limits on the text of a Compose file, and the default values. docs/reference/compose.md shows
 * them to users. The limits on what a job may ask for are in state/schemas/.
 */

/**
 * The largest size of a Compose file. A node does nothing else while it parses a file, which takes
 * up to 3 ms per KiB. This limit and the next ones keep that time below an election timeout.
 */
export const MAX_FILE_BYTES: number = 256 * 1024;
/**
 * The most tokens that a file may have. A normally written file of the largest size has about half
 * as many.
 */
export const MAX_LEXEMES = 500_000;
export const MAX_SYNTAX_ERRORS = 1000;
export const MAX_DIRECTIVES = 100;
/** The most YAML documents in one file. They are merged like several files. */
export const MAX_DOCUMENTS = 100;
/** The deepest nesting that a file may have. A normal Compose file has about eight levels. */
export const MAX_DEPTH = 100;
/** The longest key. Keys are limited because messages about problems contain them. */
export const MAX_KEY_CHARACTERS = 1024;
/**
 * The largest size of a file after its aliases, merges and variables have been replaced by their
 * content.
 */
export const MAX_EXPANDED_CHARACTERS: number = 4 * 1024 * 1024;
/** The largest config or secret. Docker Swarm has the same limit for configs. */
export const MAX_CONTENT_BYTES = 1_000_000;
/** The largest file that travels as a secret. The cluster accepts no larger secrets. */
export const MAX_PRIVATE_BYTES = 500_000;
/** The most files that one job can be made of. */
export const MAX_FILES = 200;
/** The most services in a row that extend each other. */
export const MAX_EXTENDS = 100;

/**
 * The most items of an `environment` that is a list. A service with more variables would be too
 * large anyway.
 */
export const MAX_VARIABLES = 10_000;
/** The longest text of a constraint, including spaces. */
export const MAX_CONSTRAINT_CHARACTERS = 512;

export const DEFAULTS = {
  replicas: 1,
  reservedDiskMib: 0,
  /**
   * The defaults of the restart policy are those of Docker Swarm, except for the window. With
   * Swarm's default of 0, every attempt would count as a success.
   */
  restartCondition: "any",
  restartDelayMs: 5000,
  restartWindowMs: 5000,
  activeIntervalMs: 1_000,
  activeTimeoutMs: 5_000,
  stopGraceMs: 10_000,
  partition: "at-least-one",
} as const;

/** The value of `deploy.mode` for each type of service. */
export const MODES = {
  service: "replicated",
  system: "global",
  batch: "replicated-job",
  "system-batch": "global-job",
} as const;
