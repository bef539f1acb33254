import type {
  BackupStep,
  Credentials,
  SnapshotChoice,
  SnapshotView,
} from "../../contract/data/backups.ts";
import { type Fault, fault, faultOf, OrchError } from "../../lib/errors.ts";
import { momentMs } from "../../lib/moment.ts";
import { type Json, parseAnswer } from "../boundary.ts";
import { parseFault } from "../client/faults.ts";
import type { CommandContext } from "../context.ts";
import { formatAge, parseFlagDurationMs } from "../duration.ts";
import { usageError } from "../errors.ts";
import { Progress } from "../output/progress.ts";
import { readTime } from "../time-flags.ts";

/* What the commands have in common that ask the cluster about a repository. */

export interface ChoiceFlags {
  readonly at?: string;
  readonly cluster?: string;
  readonly snapshot?: string;
}

/** Shows what the manager does, and returns its result. `file` gets the lines of a backup file. */
export async function resultOf<Result>(
  context: CommandContext,
  lines: AsyncIterable<Json<BackupStep<Result> | { readonly fault: Fault }>>,
  file: string[] = [],
): Promise<Result> {
  const progress = new Progress(context);
  try {
    for await (const text of lines) {
      const step = parseAnswer(text);
      if ("fault" in step)
        throw new OrchError(parseFault(503, JSON.stringify(step.fault), context.client.endpoint));
      if (step.result !== undefined) return step.result;
      if (step.line !== undefined) file.push(step.line);
      if (step.doing !== undefined && progress.isLive)
        progress.set({ key: "backup", text: step.doing });
    }
  } finally {
    progress.close();
  }
  throw new OrchError(
    fault("unreachable", "The node's answer broke off", "Run the command again."),
  );
}

/** Whether the repository has backups with this password. The plan of a restore changes nothing. */
export function opensRepository(
  context: CommandContext,
  repository: string,
  credentials: Credentials,
): Promise<boolean> {
  const body = { repository, credentials, step: "plan" } as const;
  return resultOf(context, context.client.askLines("/v1/cluster/restore", { body })).then(
    () => true,
    // Any other fault concerns only a restore, or stops the caller's own request too.
    (error: unknown) => !["unauthorized", "not-found"].includes(faultOf(error).code),
  );
}

/** Reads a duration, which may also be a number of days. A bare number is none. */
export function parseSpanMs(text: string): number | null {
  if (/^\d{1,4}d$/u.test(text)) return Number.parseInt(text, 10) * 86_400_000;
  return /^[\d.]+$/u.test(text) ? null : parseFlagDurationMs(text);
}

export function choiceOf({ at, cluster, snapshot }: ChoiceFlags, dateMs: number): SnapshotChoice {
  if (snapshot !== undefined && (at ?? cluster) !== undefined)
    throw usageError("--snapshot already names one backup", "Leave out --at and --cluster.");
  if (at === undefined) return { cluster, snapshot };
  return { cluster, atMs: Math.floor(momentMs(readTime("--at", at), dateMs)) };
}

export function timeOf({ at }: SnapshotView): string {
  return `${at.slice(0, 19)}Z`;
}

export function timeAndAge(snapshot: SnapshotView, dateMs: number): string {
  return `${timeOf(snapshot)} (${formatAge(dateMs - Date.parse(snapshot.at))} ago)`;
}
