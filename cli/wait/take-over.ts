import type { TakeOverView } from "../../contract/jobs/take-over.ts";
import { present } from "../../lib/assert.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { sentences, someInWords } from "../../lib/words.ts";
import { SAVED_IMAGE } from "../../state/names.ts";
import type { Client } from "../client/client.ts";
import { poll } from "../client/poll.ts";
import { Progress } from "../output/progress.ts";
import { lastLines } from "./job-errors.ts";

/** The lines that say what a take-over takes. */
export function takeOverLines(view: TakeOverView): readonly string[] {
  const { nodeName, containers, folders, anonymous, steps, hasSnapshot } = view;
  return [
    `The job takes over ${someInWords(containers)} on ${nodeName}, ${hasSnapshot ? "with" : "without"} a snapshot.`,
    ...new Set(folders.map(({ relative, source }) => `  ./${relative} is ${source}.`)),
    ...new Set(
      anonymous.map(
        ({ service, target }) => `  ${service} keeps its anonymous volume at ${target}.`,
      ),
    ),
    ...steps.map(
      (step) => `  ${step} runs again. The services that wait for it are down meanwhile.`,
    ),
  ];
}

function hasEnded({ phase, removal }: TakeOverView): boolean {
  return (phase === "done" && removal !== "due") || phase === "failed";
}

function removalNote({ job, nodeName, removal, removalFailure }: TakeOverView): string {
  if (removal === "done")
    return `Compose's containers are now the images ${SAVED_IMAGE}:NAME on ${nodeName}. \`docker compose up\` fails there until \`orch down ${job}\` gives the project back.`;
  return sentences(
    removalFailure ?? null,
    `Compose could start a second writer while its containers exist. Run \`docker compose down\` on ${nodeName}, without -v`,
  );
}

/** Shows a take-over until it has succeeded. Throws OrchError if it fails, or the time is up. */
export async function followTakeOver(
  client: Client,
  name: string,
  { quiet, limitMs }: { readonly quiet: boolean; readonly limitMs: number },
): Promise<void> {
  const progress = new Progress({ json: false, quiet });
  const goesOn = "The take-over goes on. Repeat the command to follow it.";
  const forget = progress.noteAtInterrupt(goesOn);
  let [shown, output] = ["", null as Promise<readonly string[]> | null];
  const read = async (): Promise<TakeOverView> => {
    const { takeOver } = await client.get("/v1/jobs/{name}/take-over", { name });
    const view = present(takeOver, "a take-over has begun");
    for (const line of shown === "" ? takeOverLines(view) : []) progress.note(line);
    if (view.phase !== shown && view.phase !== "failed") progress.note(`${name}: ${view.message}`);
    shown = view.phase;
    // The output is deleted with the job.
    if (view.failure !== null) output ??= lastLines(client, { code: "unhealthy", ...view.failure });
    return view;
  };
  const view = await poll(read, hasEnded, { limitMs, everyMs: 250 }).finally(forget);
  if (view.phase === "done") return progress.note(removalNote(view));
  const details = { job: name, takeOver: view };
  if (view.phase !== "failed")
    throw new OrchError(fault("cannot-place", `Job ${name}: ${view.message}`, goesOn, details));
  const lines = (await output) ?? [];
  const message = [
    sentences(view.message),
    `  ${view.failure?.cause}`,
    ...(lines.length === 0 ? [] : [`  The last lines of task ${view.failure?.task}:`]),
    ...lines.map((line) => `    ${line}`),
  ];
  const hint = "The job was removed. Correct the cause, and repeat the command.";
  throw new OrchError(fault("rollout-failed", message.join("\n"), hint, details));
}
