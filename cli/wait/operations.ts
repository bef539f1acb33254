import type { OperationView } from "../../contract/data/volume-data.ts";
import { OPERATION_NOUNS } from "../../lib/data-words.ts";
import { ERRORS, type Fault, fault, OrchError } from "../../lib/errors.ts";
import type { CommandContext } from "../context.ts";
import { formatAge } from "../duration.ts";
import type { ProgressLine } from "../output/progress.ts";
import { followWork } from "./follow.ts";

export const GOES_ON =
  "The cluster goes on with it. `orch volume ls` shows how far it is, and `orch volume cancel VOLUME` ends it.";

/** A node never gives up the last step of an operation, but the command does. */
const STUCK_MS = 120_000;

/** Returns the operations that the requests with these log indexes have begun. */
export async function readOperations(
  { client }: CommandContext,
  indexes: readonly number[],
): Promise<readonly OperationView[]> {
  const only = indexes.length === 1 ? indexes[0] : undefined;
  const all = await client.get("/v1/volume-operations", { index: only });
  return all.filter(({ index }) => indexes.includes(index));
}

/**
 * Shows the operations of these requests until all have ended, and returns them, also if they have
 * failed: see `requireDone`. Throws OrchError `unknown` after --timeout, or if one is stuck.
 */
export async function followOperations(
  context: CommandContext,
  ...indexes: readonly number[]
): Promise<readonly OperationView[]> {
  let operations: readonly OperationView[] = [];
  let wellAtMs = performance.now();
  await followWork(context, GOES_ON, async () => {
    operations = await readOperations(context, indexes);
    const open = operations.filter(({ finishedAt }) => finishedAt === null);
    const stuck = open.find(isStuck);
    if (stuck === undefined) wellAtMs = performance.now();
    const isOver = stuck !== undefined && performance.now() > wellAtMs + STUCK_MS;
    return isOver ? stuckFault(stuck) : open.map(lineOf);
  });
  if (operations.length > 0 || indexes.length === 0) return operations;
  throw new OrchError(forgotten());
}

export function forgotten(): Fault {
  const message = "The cluster no longer knows how the operation has ended";
  return fault("unknown", message, "`orch events` and `orch volume ls` show it.");
}

function isStuck({ phase, trouble, waitsFor }: OperationView): boolean {
  return phase === "install" && (trouble !== null || waitsFor !== null);
}

function stuckFault(operation: OperationView): Fault {
  const message = `${titleOf(operation)} is stuck: ${operation.trouble?.message ?? operation.message}`;
  return fault("unknown", message, "The cluster keeps trying. `orch status` says what you can do.");
}

export function lineOf({ subject, message, progress, trouble }: OperationView): ProgressLine {
  const left = progress?.leftMs ? `, ${formatAge(progress.leftMs + 999)} left` : "";
  return {
    key: subject,
    text: trouble === null ? message + left : `${message}; the last try failed: ${trouble.message}`,
    ...(progress?.doneBytes ? { doneBytes: progress.doneBytes } : {}),
    ...(progress?.totalBytes ? { totalBytes: progress.totalBytes } : {}),
  };
}

export function titleOf({ kind, subject }: OperationView): string {
  return `The ${OPERATION_NOUNS[kind]} of ${subject}`;
}

/** Throws OrchError with a line for each operation that has failed or was cancelled. */
export function requireDone(all: readonly OperationView[], ...further: readonly string[]): void {
  const operations = all.filter(({ phase }) => phase !== "done");
  if (operations.length === 0) return;
  const lines = operations.map(
    (each) =>
      `${titleOf(each)} ${each.failure ? `has failed: ${each.failure.message}` : "was cancelled"}`,
  );
  const hints = new Set(operations.flatMap(({ failure }) => failure?.hint || []));
  const cause = operations[0]?.failure?.code ?? "conflict";
  if (cause === "unreachable" && !/again|repeat/i.test([...hints, ...further].join()))
    hints.add("Repeat the command when the node is back.");
  // Other exit codes would say that the command has not reached the cluster, or may yet succeed.
  const code = cause === "bug" || ERRORS[cause].exit === 1 ? cause : "conflict";
  throw new OrchError(
    fault(code, lines.join("\n"), [...hints, ...further].join(" "), { operations }),
  );
}
