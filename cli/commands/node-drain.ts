import { fault, OrchError } from "../../lib/errors.ts";
import type { DrainView } from "../../node/core/views/maintenance-types.ts";
import type { NodeView, WriteView } from "../../node/core/views/types.ts";
import { pathOf } from "../client.ts";
import type { CommandContext } from "../context.ts";
import { note, print, printJson } from "../output.ts";
import { taskCount, waitForMoves } from "../wait-moves.ts";

export interface DrainFlags {
  readonly force?: true;
  readonly wait: boolean;
}

/** `orch node drain NODE`. Succeeds only if the node is empty, so that a script can rely on it. */
export async function nodeDrain(
  context: CommandContext,
  wanted: string,
  flags: DrainFlags,
): Promise<void> {
  const { client, json, quiet } = context;
  const force = flags.force ?? false;
  const before = await client.get<DrainView>(pathOf("nodes", wanted, "/drain"));
  const { node, name } = before;
  const path = pathOf("nodes", node, "/drain");
  const written = await client.write<WriteView>("POST", path, { force });
  if (force && !json && !quiet) {
    for (const { slot, step, message } of before.tasks)
      if (step === "stays") note(`${slot} stops: ${message}`);
  }
  const undo = `\`orch node undrain ${name}\``;
  if (!flags.wait) {
    return report(context, written, node, `Node ${name} is draining. ${undo} cancels this.`);
  }
  const view = await waitForMoves(
    context,
    path,
    progress,
    `The drain goes on. ${undo} cancels it.`,
  );
  if (view.availability !== "draining") {
    const hint = "`orch events` shows when. Tasks that have moved stay on their new nodes.";
    throw new OrchError(fault("conflict", `The drain of ${name} was cancelled`, hint, { node }));
  }
  const tasks = view.tasks.filter(({ step }) => step === "stays");
  if (tasks.length === 0) {
    return report(context, view, node, `Node ${name} is empty. ${undo} lets it take tasks again.`);
  }
  if (!json) for (const { slot, message } of tasks) note(`${slot} keeps running: ${message}`);
  const message = `Node ${name} is not empty, because ${taskCount(tasks)} cannot move`;
  const hint = `\`orch node drain ${name} --force\` stops such tasks until the node takes tasks again. ${undo} cancels the drain.`;
  throw new OrchError(fault("conflict", message, hint, { node, tasks }));
}

const STEPS = {
  moves: "moves",
  stops: "stops",
  finishes: "runs to its end",
  last: "stops last",
  stays: "stays",
} as const;

/** Null if nothing more will happen by itself. */
function progress({ name, availability, tasks }: DrainView): string | null {
  const busy = tasks.filter(({ step }) => step !== "stays" && step !== "last");
  const isStuck = tasks.some(({ step }) => step === "stays");
  const next =
    busy.find(({ message }) => message !== "") ?? (isStuck ? busy[0] : (busy[0] ?? tasks[0]));
  if (availability !== "draining" || next === undefined) return null;
  const detail = next.message === "" ? "" : `, ${next.message}`;
  return `${name}: ${taskCount(tasks)} left; ${next.slot} ${STEPS[next.step]}${detail}`;
}

const DONE = {
  cordon: "keeps its tasks, but takes no new ones.",
  uncordon: "takes new tasks again. `orch rebalance` moves running tasks to it.",
} as const;

/** `orch node cordon|uncordon|undrain NODE` */
export async function nodeCordon(
  context: CommandContext,
  wanted: string,
  verb: keyof typeof DONE,
): Promise<void> {
  const { client } = context;
  const { id, name } = await client.get<NodeView>(pathOf("nodes", wanted));
  const written = await client.write<WriteView>("POST", pathOf("nodes", id, `/${verb}`), {});
  report(context, written, id, `Node ${name} ${DONE[verb]}`);
}

function report({ json, quiet }: CommandContext, body: unknown, id: string, text: string): void {
  if (json) printJson(body);
  else if (quiet) print(id);
  else note(text);
}
