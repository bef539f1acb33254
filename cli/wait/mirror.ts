import type { JobView } from "../../contract/jobs/jobs.ts";
import { fault } from "../../lib/errors.ts";
import type { CommandContext } from "../context.ts";
import { note } from "../output/output.ts";
import { followWork } from "./follow.ts";
import { followOperations, requireDone } from "./operations.ts";
import { waitForServices } from "./services-back.ts";

const GOES_ON =
  "The job is deployed, and the cluster keeps trying. `orch status` says how far it is.";

/**
 * Waits until the job's data is where its setting `mirror` wants it, its services are back, and a
 * mirror is current. Failures from before the date `sinceMs` do not count, because their cause may
 * be gone. Throws OrchError `conflict` if waiting does not help, and `unknown` after --timeout.
 */
export async function waitForMirror(
  context: CommandContext,
  { name }: JobView,
  sinceMs: number,
): Promise<void> {
  const followed = new Set<number>();
  const isNews = (at: string | null): boolean => at !== null && Date.parse(at) >= sinceMs;
  for (;;) {
    let indexes: readonly number[] = [];
    await followWork(context, GOES_ON, async () => {
      const { mirroring } = await context.client.get("/v1/jobs/{name}", { name });
      const { wait = null, moves = [] } = mirroring ?? {};
      indexes = moves.flatMap(({ index, finishedAt }) =>
        !followed.has(index) && (finishedAt === null || isNews(finishedAt)) ? index : [],
      );
      if (wait === null || indexes.length > 0) return [];
      const { message, percent, hasFailed, failedAt } = wait;
      if (hasFailed || isNews(failedAt))
        return fault(
          "conflict",
          `The work on the mirror of ${name} cannot finish: ${message}`,
          GOES_ON,
        );
      const line = { key: `${name} mirror`, text: message };
      return [
        percent === null
          ? line
          : { ...line, text: `${message} ${percent} %`, fraction: percent / 100 },
      ];
    });
    if (indexes.length === 0) return;
    for (const index of indexes) followed.add(index);
    const operations = await followOperations(context, ...indexes);
    requireDone(operations, GOES_ON);
    await waitForServices(context, operations);
    for (const { subject, mirror } of context.json || context.quiet ? [] : operations)
      note(
        `The earlier files of ${subject} stay ${mirror === "into" ? "outside" : "in"} the mirror until \`orch volume prune\` deletes them.`,
      );
  }
}
