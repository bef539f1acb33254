import { fault, OrchError } from "../lib/errors.ts";

/** An error in the command line, or in a file that it names. */
export function usageError(message: string, hint = "", cause?: unknown): OrchError {
  return new OrchError(fault("usage", message, hint), cause);
}
