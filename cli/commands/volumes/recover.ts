import type { RecoveryView } from "../../../contract/data/volume-data.ts";
import { present } from "../../../lib/assert.ts";
import { keptInWords, pathLines, spanInWords, volumesInWords } from "../../../lib/data-words.ts";
import { listInWords } from "../../../lib/words.ts";
import { confirms, requireTerminal } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { note } from "../../output/output.ts";
import { readReplica } from "../../volume-data.ts";
import { finishReplacement, type OperationFlags } from "./operations.ts";

export interface RecoverFlags extends OperationFlags {
  readonly from?: string;
  readonly generation?: string;
  readonly yes?: boolean;
}

/** `orch volume recover VOLUME`. It uses the data that it has described, or none. */
export async function volumeRecover(
  context: CommandContext,
  text: string,
  flags: RecoverFlags,
): Promise<void> {
  const { client, json, quiet } = context;
  const { name, slot } = await readReplica(client, text, flags.slot);
  const choice = { name, slot, from: flags.from, generation: flags.generation };
  const plan = await client.get("/v1/volumes/{name}/recovery", choice);
  const asks = flags.yes !== true;
  if (asks && json) requireTerminal({ plan });
  if (asks || !(json || quiet)) for (const line of planLines(plan, client.dateMs)) note(line);
  if (asks) requireTerminal();
  if (asks && !(await confirms("Recover?"))) return note("Nothing was changed.");
  const { node, generation } = plan.from;
  const body = { slot, node, generation, despiteOwner: plan.despiteOwner };
  const { index } = await client.write("POST /v1/volumes/{name}/recovery", { name, body });
  await finishReplacement(
    context,
    present(index ?? undefined, "a recovery is an operation"),
    flags,
  );
}

function* planLines(plan: RecoveryView, dateMs: number): Iterable<string> {
  const { owner, from, untouched, services } = plan;
  const volumes = plan.volumes.filter(({ name }) => !untouched.some((each) => each.name === name));
  const lacking = volumes.filter(({ isCovered }) => !isCovered);
  yield `This recovers ${volumesInWords(volumes.filter(({ isCovered }) => isCovered))} from ${keptInWords(from, dateMs)}.`;
  yield* pathLines(volumes.filter(({ isCovered }) => isCovered));
  if (services.length > 0) yield `${listInWords(services)} will start with it on ${from.nodeName}.`;
  yield lossText(plan);
  if (lacking.length > 0)
    yield `Warning: it has nothing of ${volumesInWords(lacking)}, which will ${from.node === owner.node ? "not change" : "start empty"}.`;
  for (const each of untouched) {
    const files = each.left
      ? keptInWords(each.left, dateMs)
      : `the files that ${from.nodeName} has there, if any`;
    yield `Warning: it has nothing of ${volumesInWords([each])}, so the services will use ${files}.`;
  }
  for (const each of plan.newer.filter(({ kind }) => !plan.despiteOwner || kind !== "copy"))
    yield `Warning: ${keptInWords(each, dateMs)} is newer${each.nodeStatus === "down" ? ", but its node is down" : ""}.`;
  if (plan.lastGood !== undefined)
    yield `Warning: the services were not known to work with this data. They did with ${keptInWords(plan.lastGood, dateMs)}, which \`--from ${plan.lastGood.nodeName} --generation ${plan.lastGood.generation}\` chooses.`;
  if (plan.mayStillRun)
    yield `Warning: if ${owner.nodeName} is only cut off, the services may still run and take writes there. Switch it off first if you can.`;
  yield `The data on ${owner.nodeName} is not deleted, but orch never merges it.`;
}

function lossText({ owner, from: { at, kind }, lostUntil, despiteOwner }: RecoveryView): string {
  if (at === null || (despiteOwner && kind !== "copy"))
    return `It replaces the data on ${owner.nodeName}, and the services lose what was written only there.`;
  const loss = `All writes after ${at.slice(0, 19).replace("T", " ")} UTC are lost`;
  if (lostUntil === null) return `${loss}.`;
  return `${loss}: the last ${spanInWords(Date.parse(lostUntil) - Date.parse(at))} before ${owner.nodeName} went down.`;
}
