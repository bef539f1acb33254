import { fault, OrchError } from "../../lib/errors.ts";

/** The error for a wrong setting. `flag` has no dashes. */
export function usage(flag: string, message: string, hint: string): OrchError {
  return new OrchError(fault("usage", `--${flag}: ${message}`, hint, { flag }));
}
