import { isProblem } from "../../conditions/condition.ts";
import type { Condition } from "../../contract/conditions.ts";
import type { OperationView } from "../../contract/data/volume-data.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import type { Client } from "../client/client.ts";
import type { CommandContext } from "../context.ts";
import { adviceText } from "../output/advice.ts";
import { note } from "../output/output.ts";
import { followWork } from "./follow.ts";
import { lastLines } from "./job-errors.ts";
import { forgotten, readOperations } from "./operations.ts";

/**
 * Waits until the services of ended moves, recoveries or restores run again. Returns their names,
 * without those that are stopped. Throws OrchError `cannot-place` if one does not start, or if a
 * route of its job does not answer. `awaits` chooses among these conditions.
 */
export async function waitForServices(
  context: CommandContext,
  operations: readonly OperationView[],
  awaits?: (condition: Condition) => boolean,
): Promise<readonly string[]> {
  return runningAfter(await followServices(context, operations, awaits));
}

export function runningAfter(operations: readonly OperationView[]): readonly string[] {
  return [...new Set(operations.flatMap(({ outcome }) => outcome?.running ?? []))];
}

/** Like `waitForServices`, but returns the operations with their outcomes. */
export async function followServices(
  context: CommandContext,
  operations: readonly OperationView[],
  awaits: (condition: Condition) => boolean = () => true,
): Promise<readonly OperationView[]> {
  const { client } = context;
  let judged = operations;
  await followWork(
    context,
    "The data is in place. `orch status` shows whether its services run.",
    async () => {
      judged = await readOutcomes(context, operations);
      if (judged.length < operations.length) return forgotten();
      const conditions = judged.flatMap(({ outcome }) => outcome?.conditions ?? []).filter(awaits);
      const lost = conditions.find(isProblem);
      if (lost !== undefined) return notRunning(client, lost);
      const lines = new Map(conditions.map(({ subject, cause }) => [subject.name, cause]));
      return Array.from(lines, ([key, text]) => ({ key, text }));
    },
  );
  const jobs = judged.flatMap(({ services }) => services.flatMap((name) => name.split(".", 1)));
  for (const name of new Set(jobs))
    for (const each of (await client.find("/v1/jobs/{name}", { name }))?.conditions ?? [])
      if (each.code === "step-undone")
        note(`Warning: ${each.summary}. ${each.cause} ${adviceText(each)}`);
  return judged;
}

async function readOutcomes(
  context: CommandContext,
  operations: readonly OperationView[],
): Promise<readonly OperationView[]> {
  const indexes = new Set(operations.map(({ index }) => index));
  const all = await Promise.all(Array.from(indexes, (index) => readOperations(context, [index])));
  return all.flat().filter(({ id }) => operations.some((each) => each.id === id));
}

async function notRunning(client: Client, condition: Condition): Promise<Fault> {
  const output = await lastLines(client, condition);
  const lines = [
    `The data is in place, but ${condition.summary}`,
    condition.cause,
    ...(output.length === 0 ? [] : [`The last lines of task ${condition.task}:`]),
    ...output.map((line) => `  ${line}`),
  ];
  return fault("cannot-place", lines.join("\n"), adviceText(condition), { condition, output });
}
