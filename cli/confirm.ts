import { type Fault, fault, OrchError } from "../lib/errors.ts";
import { answerAt, INTERRUPTED } from "../runtime/local/prompt.ts";

/** Whether a person can see a question and answer it. */
export function canAsk(): boolean {
  return process.stdin.isTTY && process.stderr.isTTY;
}

/** Throws OrchError `usage` if nobody can be asked. `details` say what the question was about. */
export function requireTerminal(details: Fault["details"] = {}): void {
  const message = "Nothing was changed, because there is no terminal to ask at";
  if (!canAsk()) throw new OrchError(fault("usage", message, "Add --yes.", details));
}

/** Asks the person at the terminal. Any answer but yes sets the exit code. */
export async function confirms(question: string): Promise<boolean> {
  const answer = await answerAt(process.stdin, process.stderr, `${question} [y/N] `, "shown");
  if (/^y(?:es)?$/i.test(answer?.trim() ?? "")) return true;
  process.exitCode = answer === "interrupted" ? INTERRUPTED : 1;
  return false;
}
