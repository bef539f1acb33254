import { type ErrorCode, ERRORS, type Fault, fault } from "../../lib/errors.ts";
import { isRecord } from "../boundary.ts";
import { lastLine } from "../ssh/target.ts";
import type { Finished } from "./root-shell.ts";

/** A failed `orch node` tells only its exit code. */
const CODES: readonly ErrorCode[] = ["usage", "unreachable", "forbidden", "no-manager"];
/** As cat, tar, apt and Node.js say it. */
const FULL = /no space left on device|quota exceeded|Wrote only \d+ of|enough free space/i;

/**
 * Says why a script has failed on a machine. `what` begins the message. An error of orch keeps its
 * hint, and the details have the whole end of the output.
 */
export function scriptFault(what: string, { code, stderr }: Finished): Fault {
  const told = errorIn(stderr);
  const [why, hint] = FULL.test(stderr)
    ? ["its disk is full", "Make room there, and run the command again. orch needs about 200 MB."]
    : [
        told.message ?? (lastLine(stderr) || `exit code ${code}`),
        told.hint ?? "Remove the cause, and run the command again. --json shows more output.",
      ];
  const kind = CODES.find((each) => ERRORS[each].exit === code) ?? "conflict";
  return fault(kind, `${what}: ${why}`, hint, { output: stderr });
}

/** Finds an error of orch, as text or as JSON, or the first one of apt. */
function errorIn(stderr: string): { message: string | undefined; hint: string | undefined } {
  try {
    const json: unknown = JSON.parse(stderr);
    if (isRecord(json)) return { message: String(json["message"]), hint: String(json["hint"]) };
  } catch {
    // It is a text.
  }
  const message = /^(?:Error|E): (.*)/m.exec(stderr)?.[1];
  return { message, hint: /^Error: [^]*?^Hint: (.*)/m.exec(stderr)?.[1] };
}
