import type { RunView } from "../../../contract/jobs/jobs.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { note, print, printJson } from "../../output/output.ts";
import { oneService } from "../../target.ts";
import { ChangeWatch } from "../../wait/change-watch.ts";

/** The default timeout, as for `orch run`. */
const WAIT_MS = 300_000;
const GATHER_MS = 50;

/** `orch job trigger JOB.SERVICE`: begins a run of a schedule now, and waits for its end. */
export async function trigger(context: CommandContext, text: string, wait: boolean): Promise<void> {
  const { client, json, quiet, timeoutMs } = context;
  const { job, service } = await oneService(client, text);
  const target = `${job}.${service}`;
  const written = await client.write("POST /v1/jobs/{name}/trigger", {
    name: job,
    body: { service },
  });
  const number = written.version ?? 0;
  if (!json && !quiet) note(`Run ${number} of ${target} is due now.`);
  const run = wait ? await endOf(client, { job, service, number }, timeoutMs ?? WAIT_MS) : null;
  if (json) printJson(run ?? { number });
  else if (quiet) print(String(number));
  if (!wait) return;
  const hint = `\`orch logs ${target}\` shows its output, and \`orch job status ${job}\` its state.`;
  if (run === null)
    throw new OrchError(fault("unknown", `Run ${number} of ${target} has not ended yet`, hint));
  if (run.state !== "complete") {
    const end = run.state === "failed" ? "has failed" : `was ${run.state}`;
    const how = run.isUnknown === true ? "has an unknown outcome" : end;
    throw new OrchError(fault("conflict", `Run ${number} of ${target} ${how}`, hint));
  }
  if (!json && !quiet) note(`Run ${number} is complete. \`orch logs ${target}\` shows its output.`);
}

/** Returns the run when it has ended, or null after the timeout. */
async function endOf(
  client: Client,
  { job, service, number }: { job: string; service: string; number: number },
  timeoutMs: number,
): Promise<RunView | null> {
  const deadlineMs = performance.now() + timeoutMs;
  const changes = new ChangeWatch(client, {
    concerns: (event) => event.job === job,
    gatherMs: GATHER_MS,
    signal: null,
  });
  try {
    for (let leftMs = timeoutMs; leftMs > 0; leftMs = deadlineMs - performance.now()) {
      const { services } = await client.get("/v1/jobs/{name}", { name: job });
      const runs = services.find(({ name }) => name === service)?.schedule?.runs;
      const run = runs?.find((each) => each.number === number);
      if (run !== undefined && run.state !== "running") return run;
      await changes.next(leftMs);
    }
    return null;
  } finally {
    changes.stop();
  }
}
