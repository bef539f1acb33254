import type { CloneView } from "../../contract/data/clones.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import { listInWords } from "../../lib/words.ts";
import type { CommandContext } from "../context.ts";
import { formatAge } from "../duration.ts";
import { followWork } from "./follow.ts";
import { lineOf, readOperations } from "./operations.ts";

/** Shows how far a clone is until it is complete or removed, and returns it then. */
export async function followClone(context: CommandContext, begun: CloneView): Promise<CloneView> {
  const { job, index } = begun;
  let clone = begun;
  const goesOn = `The cluster goes on with it, and \`orch events --job ${begun.of}\` says if it fails.`;
  await followWork(context, goesOn, async () => {
    clone = await context.client.get("/v1/jobs/{name}/clone", { name: job });
    if (clone.index !== index)
      return fault("unknown", `Another request for ${job} has followed this one`, goesOn);
    if (clone.phase === "done" || clone.phase === "gone") return [];
    const hasWork = clone.phase === "snapshot" || clone.phase === "data";
    const work = hasWork ? await readOperations(context, [clone.phaseIndex]) : [];
    const open = work.filter(({ finishedAt }) => finishedAt === null);
    return open.length > 0 ? open.map(lineOf) : [{ key: job, text: clone.message }];
  });
  return clone;
}

/** Completes "with the data". */
export function sourceText({ source, dataAt }: CloneView, dateMs: number): string {
  if (source.kind === "now" || dataAt === null) return "of now";
  const from = source.kind === "backup" ? source.target : `snapshot ${source.id}`;
  return `of ${dataAt.slice(0, 19)}Z (${formatAge(dateMs - Date.parse(dataAt))} ago), from ${from}`;
}

export function gapLines({ empty, without, source }: CloneView): readonly string[] {
  const what = source.kind === "backup" ? "the backup does" : "snapshots do";
  return [
    empty.length > 0 &&
      `Warning: ${listInWords(empty)} started empty, because ${what} not have that data.`,
    without.length > 0 && `It ran without ${listInWords(without)}.`,
  ].filter((line) => line !== false);
}

/** Returns the failure with the last lines of its task. */
export function failureOf(what: string, { message, hint, details }: Fault): Fault {
  const output = Array.isArray(details["output"]) ? details["output"].map(String) : [];
  // Other codes would say that the command has not reached the cluster.
  return fault("conflict", [`${what}: ${message}`, ...output].join("\n  "), hint, details);
}
