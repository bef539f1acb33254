import { fault, OrchError } from "../lib/errors.ts";

/** An error in the command line, or in a file that it names. */
export function usageError(message: string, hint = "", cause?: unknown): OrchError {
  return new OrchError(fault("usage", message, hint), cause);
}

/** The system code of an error, such as `ENOENT`; null if it has none. */
export function codeOf(error: unknown): string | null {
  if (error instanceof AggregateError) return codeOf(error.errors[0]);
  if (!(error instanceof Error) || !("code" in error)) return null;
  return typeof error.code === "string" ? error.code : null;
}
