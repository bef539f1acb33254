/**
 * All error codes of orch. `status` is the HTTP status in the API, and `exit` is the exit code of
 * the CLI. `retryable` says whether the same call may succeed later. docs/reference/errors.md
 * explains each code.
 */
export const ERRORS = {
  // What the user sent cannot be accepted.
  usage: { status: 400, exit: 64, retryable: false },
  invalid: { status: 400, exit: 1, retryable: false },
  "too-large": { status: 413, exit: 1, retryable: false },
  "not-found": { status: 404, exit: 1, retryable: false },
  conflict: { status: 409, exit: 1, retryable: false },
  "version-mismatch": { status: 412, exit: 1, retryable: false },
  "rollout-failed": { status: 422, exit: 1, retryable: false },
  "cannot-place": { status: 422, exit: 1, retryable: false },
  unauthorized: { status: 401, exit: 77, retryable: false },
  forbidden: { status: 403, exit: 77, retryable: false },
  // The cluster cannot answer now.
  "no-manager": { status: 503, exit: 75, retryable: true },
  unknown: { status: 504, exit: 75, retryable: true },
  overloaded: { status: 429, exit: 75, retryable: true },
  unreachable: { status: 503, exit: 69, retryable: true },
  // A node cannot join or start.
  "token-malformed": { status: 400, exit: 77, retryable: false },
  "token-refused": { status: 403, exit: 77, retryable: false },
  "wrong-cluster": { status: 403, exit: 77, retryable: false },
  "already-initialized": { status: 409, exit: 1, retryable: false },
  "not-initialized": { status: 409, exit: 1, retryable: false },
  "data-in-use": { status: 409, exit: 1, retryable: true },
  "data-newer": { status: 409, exit: 1, retryable: false },
  "data-older": { status: 409, exit: 1, retryable: false },
  "data-damaged": { status: 500, exit: 1, retryable: false },
  "data-unwritable": { status: 500, exit: 1, retryable: false },
  "port-in-use": { status: 409, exit: 1, retryable: true },
  // The secrets of the cluster cannot be read.
  "key-missing": { status: 409, exit: 1, retryable: false },
  removed: { status: 403, exit: 77, retryable: false },
  "too-old": { status: 409, exit: 1, retryable: false },
  // A container cannot run.
  "image-missing": { status: 422, exit: 1, retryable: false },
  "engine-unavailable": { status: 503, exit: 1, retryable: true },
  "engine-refused": { status: 422, exit: 1, retryable: false },
  // There is a bug in orch itself.
  bug: { status: 500, exit: 70, retryable: false },
} as const;

export type ErrorCode = keyof typeof ERRORS;

/** An error as plain data. The API, messages between nodes and `--json` all use this form. */
export interface Fault {
  readonly code: ErrorCode;
  /** Says what failed, without a full stop. */
  readonly message: string;
  /** Facts for programs, such as the name of the job. */
  readonly details: Readonly<Record<string, unknown>>;
  /** Says in full sentences what to do next. Empty if there is nothing useful to say. */
  readonly hint: string;
}

export function fault(
  code: ErrorCode,
  message: string,
  hint: string,
  details: Readonly<Record<string, unknown>> = {},
): Fault {
  return { code, message, details, hint };
}

/**
 * A fault as an exception. Only code outside of the pure core throws it, because the core returns
 * faults.
 */
export class OrchError extends Error {
  override name = "OrchError";
  readonly fault: Fault;
  constructor(reason: Fault, cause?: unknown) {
    super(reason.message, { cause });
    this.fault = reason;
  }
}

/** Returns the message of anything that was thrown. */
export function messageOf(error: unknown): string {
  // A connection that has failed at several addresses has no message of its own.
  if (error instanceof AggregateError && error.message === "")
    return error.errors.map(messageOf).join(", ");
  return error instanceof Error ? error.message : String(error);
}

/**
 * Returns the fault of a caught error. An error that is neither an OrchError nor a timeout becomes
 * a fault with the code `bug`.
 */
export function faultOf(error: unknown): Fault {
  if (error instanceof OrchError) return error.fault;
  if (isTimeout(error)) {
    const hint = "A machine may be overloaded or cut off. Check `orch status`.";
    return fault("unknown", messageOf(error), hint);
  }
  return fault(
    "bug",
    messageOf(error),
    "This is a bug in orch. Please report it with the node's log.",
    {
      stack: error instanceof Error ? (error.stack ?? "") : "",
    },
  );
}

/** Some functions of Node.js wrap the reason of their signal. */
function isTimeout(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return error.name === "TimeoutError" || (error.name === "AbortError" && isTimeout(error.cause));
}

/** The system code of an error, such as `ENOENT`; null if it has none. */
export function codeOf(error: unknown): string | null {
  if (error instanceof AggregateError) return codeOf(error.errors[0]);
  if (!(error instanceof Error) || !("code" in error)) return null;
  return typeof error.code === "string" ? error.code : null;
}

/** Returns the result of synchronous `work`, or null if it throws. */
export function orNull<T>(work: () => T): T | null {
  try {
    return work();
  } catch {
    return null;
  }
}
