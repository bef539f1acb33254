import type { PlanView } from "../../../contract/jobs/history.ts";
import { takeOverLines } from "../../wait/take-over.ts";
import { listInWords, sentences } from "../../../lib/words.ts";
import type { CommandContext } from "../../context.ts";
import { print, printJson, printTable } from "../../output/output.ts";
import { submitPlan } from "../../submit/submission.ts";
import { requireName } from "../../target.ts";
import { printDiff } from "./job-history.ts";
import { chosenSubmission, imageFlags, type RunFlags } from "./run.ts";
import { noteNotices } from "../../output/notices.ts";
import { noteDataWarnings } from "../../output/data-warnings.ts";

const HAS_CHANGES = 2;
const MAX_ROWS = 50;

export interface PlanFlags extends RunFlags {
  readonly showValues?: true;
}

/** `orch plan [FILE|-]`, with the flags of `orch run`. */
export async function plan(
  { client, json, quiet }: CommandContext,
  words: readonly string[],
  flags: PlanFlags,
): Promise<void> {
  if (flags.name !== undefined) requireName("job", flags.name);
  const submission = await chosenSubmission(client, words, flags);
  const variables = submission.variables?.origins ?? [];
  const view = await submitPlan(
    client,
    submission,
    json || quiet,
    imageFlags(flags),
    flags.showValues,
  );
  if (!json && !quiet) noteDataWarnings(view.dataWarnings);
  if (!json && !quiet) noteNotices(view.notices ?? []);
  if (view.changed) process.exitCode = HAS_CHANGES;
  if (!json && !quiet)
    for (const [from, all] of Map.groupBy(variables, (each) => each.from))
      print(`From ${from}: ${all.map(({ name }) => name).join(", ")}`);
  if (json) printJson({ ...view, ...(variables.length > 0 && { variables }) });
  else if (quiet) print(view.name);
  else if (view.changed) printPlan(view);
  else print(`Job ${view.name} would not change, and stays at version ${view.to}.`);
}

function printPlan(view: PlanView): void {
  printDiff(view);
  print("");
  const { place, restart, stop, wait } = view.counts;
  const rows = view.steps.slice(0, MAX_ROWS).map(({ action, slot, from, to, message }) => {
    const nodes = new Set([from, to].filter((node) => node !== null));
    return [action, slot, [...nodes].join(" → ") || "-", message];
  });
  if (rows.length > 0) {
    printTable(["ACTION", "SLOT", "NODE", "MESSAGE"], rows, (row) =>
      rows[row]?.[0] === "wait" ? "red" : null,
    );
    const more = place + restart + stop + wait - rows.length;
    if (more > 0) print(`And ${more} more`);
    print("");
  }
  for (const line of view.takeOver ? takeOverLines(view.takeOver) : []) print(line);
  if (view.snapshot !== undefined) print(snapshotLine(view.snapshot));
  for (const line of view.mirrorNotes ?? []) print(line);
  const waiting = wait === 0 ? "" : `, ${wait} without a node`;
  print(
    `${place} to place, ${restart} to restart, ${stop} to stop${waiting}. Nothing was changed.`,
  );
}

function snapshotLine(snapshot: NonNullable<PlanView["snapshot"]>): string {
  const { volumes, omitted, isMeasured, isRequired, failure } = snapshot;
  if (failure === null)
    return sentences(
      `A snapshot of ${listInWords(volumes)} would be taken first`,
      omitted.length > 0 ? `It leaves out ${listInWords(omitted)}` : null,
      isMeasured ? null : "Its nodes have not said yet whether it fits, so plan again in a minute",
    );
  const effect = isRequired
    ? "the update would fail for lack of a snapshot, unless you add --no-snapshot"
    : failure.code === "invalid"
      ? "the update would go on, although no rollback could return all of its data"
      : "the update would go on without a snapshot, so no rollback could return its data";
  return `Warning: ${effect}. ${sentences(failure.message, failure.hint)}`;
}
