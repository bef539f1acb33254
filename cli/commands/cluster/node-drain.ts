import { fault, OrchError } from "../../../lib/errors.ts";
import type { DrainTaskView, DrainView } from "../../../contract/maintenance.ts";
import type { CommandContext } from "../../context.ts";
import { copyWarnings, waitForCopies } from "../../wait/copies.ts";
import { drainVerdict } from "../../wait/drain-verdict.ts";
import { noteLeftBehind } from "../../output/left-behind.ts";
import { note, print, printJson } from "../../output/output.ts";
import { taskCount, waitForMoves } from "../../wait/moves.ts";
import { volumesInWords } from "../../../lib/data-words.ts";
import { dataOn, readData } from "../../volume-data.ts";
import { followOperations, requireDone } from "../../wait/operations.ts";
import { waitForServices } from "../../wait/services-back.ts";
import { tellPlaces } from "../volumes/operations.ts";

export interface DrainFlags {
  readonly force?: true;
  readonly withData?: true;
  readonly wait: boolean;
}

/** `orch node drain NODE`. Succeeds only if the node is empty and its tasks run elsewhere. */
export async function nodeDrain(
  context: CommandContext,
  wanted: string,
  flags: DrainFlags,
): Promise<void> {
  const { client, json, quiet } = context;
  const { force = false, withData } = flags;
  const before = await client.get("/v1/nodes/{id}/drain", { id: wanted });
  const { node, name } = before;
  const written = await client.write("POST /v1/nodes/{id}/drain", {
    id: node,
    body: { force, withData },
  });
  noteLeftBehind(withData ? await client.get("/v1/nodes/{id}/drain", { id: node }) : before);
  if (force && !json && !quiet) {
    for (const { slot, step, message } of before.tasks)
      if (step === "stays") note(`${slot} stops: ${message}`);
  }
  const undo = `\`orch node undrain ${name}\``;
  if (!flags.wait) {
    return report(context, written, node, `Node ${name} is draining. ${undo} cancels this.`);
  }
  if (withData) await followData(context, before, written.version);
  const moved = await waitForMoves(
    context,
    () => client.get("/v1/nodes/{id}/drain", { id: node }),
    progress,
    `The drain goes on. ${undo} cancels it.`,
  );
  const mayWait = !force && drainVerdict(moved).kind === "done";
  const view = mayWait ? await waitForCopies(context, moved) : moved;
  const verdict = drainVerdict(view);
  if (verdict.kind !== "cancelled") noteCopies(view);
  const staying = dataOn(await readData(client), node).filter(({ isTied }) => isTied);
  if (staying.length > 0 && verdict.kind !== "cancelled") {
    const message = `The data of ${volumesInWords(staying)} stays on ${name}`;
    const hint = staying.every(({ mirror }) => mirror)
      ? "It switches to its mirror when that is current. `orch status` says what that waits for."
      : `\`orch node drain ${name} --with-data\` moves it.`;
    if (withData) throw new OrchError(fault("conflict", message, hint, { node }));
    if (!json && !quiet) note(`${message}. ${hint}`);
  }
  if (verdict.kind === "done") {
    const { status } = await client.get("/v1/nodes/{id}", { id: node });
    if (status === "down")
      note(`Warning: ${name} is down. Containers that still run there stop when it is back.`);
    return report(context, view, node, `Node ${name} is empty. ${undo} lets it take tasks again.`);
  }
  if (verdict.kind === "failed") throw notDrained(context, view, verdict.tasks);
  const hint = "`orch events` shows when. Tasks that have moved stay on their new nodes.";
  throw new OrchError(fault("conflict", `The drain of ${name} was cancelled`, hint, { node }));
}

/** Missing copies fail no drain, because the node may only be away for a while. */
function noteCopies({ name, missingCopies }: DrainView): void {
  for (const line of copyWarnings(missingCopies)) note(line);
  if (missingCopies.length > 0)
    note(`Before you remove ${name}, repeat \`orch node drain ${name}\` until it names no volume.`);
}

/** Follows the moves of the request `index`, and those that were under way before it. */
async function followData(
  context: CommandContext,
  { node, name }: DrainView,
  index: number | null,
): Promise<void> {
  const all = await context.client.get("/v1/volume-operations");
  const own = all.filter(
    (each) =>
      each.index === index ||
      (["move", "recover", "restore"].includes(each.kind) &&
        each.source?.node === node &&
        !each.finishedAt),
  );
  const ended = await followOperations(context, ...new Set(own.map((each) => each.index)));
  const moves = ended.filter(({ id }) => own.some((each) => each.id === id));
  await tellPlaces(context, moves);
  requireDone(moves, `Then drain again. \`orch node undrain ${name}\` cancels the drain.`);
  // A site that was broken before must not keep its server from being maintained.
  await waitForServices(context, moves, ({ subject }) => subject.kind === "service");
}

function notDrained(
  { json }: CommandContext,
  { node, name }: DrainView,
  tasks: readonly DrainTaskView[],
): OrchError {
  for (const { slot, step, message } of json ? [] : tasks)
    note(`${slot} ${step === "stays" ? "keeps running" : "is down"}: ${message}`);
  const down = tasks.filter(({ step }) => step !== "stays");
  const message =
    down.length === 0
      ? `Node ${name} is not empty, because ${taskCount(tasks)} cannot move`
      : `The drain of ${name} has stopped ${taskCount(down)} that cannot run elsewhere`;
  const hints = [
    ...(tasks.some(({ hasFailed }) => hasFailed) ? ["Remove the cause, and drain again."] : []),
    ...(down.length < tasks.length
      ? [`\`orch node drain ${name} --force\` stops such tasks until the node takes tasks again.`]
      : []),
    `\`orch node undrain ${name}\` cancels the drain.`,
  ];
  return new OrchError(fault("conflict", message, hints.join(" "), { node, tasks }));
}

const STEPS = {
  moves: "moves",
  stops: "stops",
  finishes: "runs to its end",
  last: "stops last",
  stays: "stays",
} as const;

/** Null if nothing more will happen by itself. */
function progress(view: DrainView): string | null {
  const { name, tasks } = view;
  const verdict = drainVerdict(view);
  if (verdict.kind !== "waiting") return null;
  const { next } = verdict;
  const detail = next.message === "" ? "" : `, ${next.message}`;
  return `${name}: ${taskCount(tasks)} left; ${next.slot} ${STEPS[next.step]}${detail}`;
}

const DONE = {
  cordon: "keeps its tasks, but takes no new ones.",
  uncordon: "takes new tasks again. `orch rebalance` moves running tasks to it.",
} as const;
const RECOVERED = "is no longer degraded. If it is still sick, `orch status` soon says so again.";

/** `orch node cordon|uncordon|undrain NODE` */
export async function nodeCordon(
  context: CommandContext,
  wanted: string,
  verb: keyof typeof DONE,
): Promise<void> {
  const { client } = context;
  const { id, name, degradedSince } = await client.get("/v1/nodes/{id}", { id: wanted });
  const written = await client.write(`POST /v1/nodes/{id}/${verb}`, { id });
  const done = degradedSince && verb === "uncordon" ? RECOVERED : DONE[verb];
  report(context, written, id, `Node ${name} ${done}`);
}

function report({ json, quiet }: CommandContext, body: unknown, id: string, text: string): void {
  if (json) printJson(body);
  else if (quiet) print(id);
  else note(text);
}
