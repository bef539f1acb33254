import { type ErrorCode, fault, messageOf, OrchError } from "../../lib/errors.ts";

export const USE_NEWER =
  "Use the newer orch that last ran here. An older one cannot read its data.";

/** The error for a data folder that has no node. */
export function noNode(path: string): OrchError {
  const hint =
    "Check --data-dir. If this machine has no node yet, create a cluster with `orch node init`, or join one with `orch node join ADDRESS`.";
  return new OrchError(fault("not-initialized", `${path} holds no node yet`, hint, { dir: path }));
}

/**
 * The error for a data folder that exists but cannot be used. `what` says why, and follows the
 * folder's path in the message.
 */
export function damaged(path: string, what: string, cause?: unknown): OrchError {
  const hint = `Run \`orch node rejoin --data-dir ${path}\`. It keeps the damaged log in a subfolder, and the node gets its data from the others.`;
  return refusal("data-damaged", path, what, hint, cause);
}

/** The error for a folder with a part that a newer orch wrote. `what` names that part. */
export function newer(path: string, what: string, cause: unknown): OrchError {
  return refusal("data-newer", path, what, USE_NEWER, cause);
}

/**
 * The error for a disk that refuses an operation. `what` names the operation, for example "cannot
 * read the log".
 */
export function unwritable(path: string, what: string, cause: unknown): OrchError {
  const hint =
    "Check that the disk is healthy, mounted read-write and not full, and that orch may write there. Then start the node again.";
  return refusal("data-unwritable", path, `${what}: ${messageOf(cause)}`, hint, cause);
}

/** Runs `work`, and turns an error of the system into OrchError data-unwritable. */
export function trying<T>(path: string, what: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (error instanceof OrchError) throw error;
    throw unwritable(path, what, error);
  }
}

export function refusal(
  code: ErrorCode,
  path: string,
  what: string,
  hint: string,
  cause: unknown,
): OrchError {
  return new OrchError(fault(code, `Data folder ${path}: ${what}`, hint, { dir: path }), cause);
}
