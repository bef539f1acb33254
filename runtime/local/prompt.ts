import { Writable } from "node:stream";
import { createInterface } from "node:readline/promises";

/** The exit code after Ctrl-C. */
export const INTERRUPTED = 130;

/**
 * Asks the person at the terminal, and resolves to the answer: null if the input ends without an
 * answer, "interrupted" after Ctrl-C. A `hidden` answer is not shown while it is typed.
 */
export async function answerAt(
  input: NodeJS.ReadableStream,
  output: NodeJS.WritableStream,
  question: string,
  echo: "shown" | "hidden",
): Promise<string | null> {
  const nowhere = new Writable({ write: (_chunk, _encoding, done) => done() });
  const shown = echo === "hidden" ? nowhere : output;
  const terminal = createInterface({ input, output: shown, terminal: true, historySize: 0 });
  // Print the question only now, because until `createInterface` is called, the terminal echoes the
  // input.
  if (echo === "hidden") output.write(question);
  const over = new Promise<string | null>((resolve) => {
    terminal.once("SIGINT", () => resolve("interrupted"));
    terminal.once("close", () => resolve(null));
  });
  try {
    return await Promise.race([terminal.question(question), over]);
  } finally {
    terminal.close();
    if (echo === "hidden") output.write("\n");
  }
}

/**
 * Asks at this process's terminal. Returns an empty text if there is no answer. Ctrl-C ends the
 * process.
 */
export async function ask(question: string, echo: "shown" | "hidden"): Promise<string> {
  const answer = await answerAt(process.stdin, process.stderr, question, echo);
  if (answer === "interrupted") process.exit(INTERRUPTED);
  return answer ?? "";
}

export async function askToken(question: string): Promise<string> {
  return (await ask(question, "hidden")).trim();
}
