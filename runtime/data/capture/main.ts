import { createInterface } from "node:readline";
import { codeOf, type Fault, fault, faultOf, messageOf } from "../../../lib/errors.ts";
import type { CaptureRequest } from "./messages.ts";
import { takeCapture } from "./steps.ts";

/*
 * This is the program of the capture process. Its input ends when the node withdraws the order or
 * dies. It then resumes the containers and gives up, as it does after a signal.
 */

const ending = new AbortController();
const giveUp = (): void => ending.abort();
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, giveUp);
process.stdout.on("error", giveUp);

function tell(news: unknown): void {
  process.stdout.write(`${JSON.stringify(news)}\n`);
}

function onPause(isPaused: boolean): void {
  tell({ isPaused });
}

function failureOf(error: unknown): Fault {
  if (codeOf(error) === null) return faultOf(error);
  return fault("data-unwritable", messageOf(error), "Check that node's disk.");
}

async function run({ order, folder, docker, note }: CaptureRequest): Promise<void> {
  const host = { folder, docker: () => docker };
  try {
    tell({ result: await takeCapture({ host, order, note, onPause }, ending.signal) });
  } catch (error) {
    if (!ending.signal.aborted) tell({ result: { failure: failureOf(error) } });
  }
  process.stdout.write("", () => process.exit());
}

createInterface(process.stdin)
  .on("close", giveUp)
  .once("line", (line) => {
    const request: CaptureRequest = JSON.parse(line);
    void run(request);
  });
