import type { VolumePlanView } from "../../../contract/data/backups.ts";
import { present } from "../../../lib/assert.ts";
import { pathLines, volumesInWords } from "../../../lib/data-words.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { shellLine } from "../../../lib/shell.ts";
import { listInWords } from "../../../lib/words.ts";
import { type ChoiceFlags, choiceOf, resultOf, timeAndAge } from "../../backup/repository.ts";
import { confirms, requireTerminal } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { note } from "../../output/output.ts";
import { bytes } from "../../output/stats-table.ts";
import { readReplica } from "../../volume-data.ts";
import { finishReplacement, type OperationFlags } from "./operations.ts";

export interface VolumeRestoreFlags extends OperationFlags, ChoiceFlags {
  readonly from?: string;
  readonly node?: string;
  readonly yes?: boolean;
  readonly path?: readonly string[];
  readonly to?: string;
}

/** `orch volume restore VOLUME`. It uses the snapshot that it has described, or none. */
export async function volumeRestore(
  context: CommandContext,
  text: string,
  flags: VolumeRestoreFlags,
): Promise<void> {
  const { client, json, quiet } = context;
  const { name, slot, nodeName, nodeStatus } = await readReplica(client, text, flags.slot).catch(
    explainMissing,
  );
  const choice = { ...choiceOf(flags, client.dateMs), slot, target: flags.from };
  const plan = await resultOf(
    context,
    client.askLines("/v1/volumes/{name}/restore-plan", { name, body: choice }),
  );
  requireOneChoice(text, plan);
  if ((flags.node ?? nodeName) === nodeName) await requireReplaceable(context, plan, nodeName);
  const { target, snapshot, volumes, lacking, untouched, services } = plan;
  const asks = flags.yes !== true;
  if (asks && json) requireTerminal({ plan });
  if (asks || !(json || quiet)) {
    note(
      `This returns ${volumesInWords(volumes)} to ${timeAndAge(snapshot, client.dateMs)}, from the backup in ${target}.`,
    );
    for (const line of pathLines(volumes)) note(line);
    if (services.length > 0)
      note(`${listInWords(services)} will stop, and start without the later writes.`);
    if (lacking.length > 0)
      note(
        `Warning: the backup has nothing of ${volumesInWords(lacking)}, which will start empty.`,
      );
    if (untouched.length > 0)
      note(
        `Warning: the backup has nothing of ${volumesInWords(untouched)}, so the services will use the files that their node has there, if any.`,
      );
    if (nodeStatus === "down")
      note(`Warning: if ${nodeName} is only cut off, the services may still take writes there.`);
    note(`The present data on ${nodeName} is set aside, and not deleted.`);
  }
  if (!json)
    for (const warning of warningsOf(plan, flags, client.dateMs)) note(`Warning: ${warning}`);
  if (asks) requireTerminal();
  if (asks && !(await confirms("Restore?"))) return note("Nothing was changed.");
  const body = {
    slot,
    target,
    snapshot: snapshot.id,
    at: snapshot.at,
    others: volumes.map((each) => ({ volume: each.volume, slot: each.slot })),
    node: flags.node,
  };
  const { version } = await client.write("POST /v1/volumes/{name}/restore", { name, body });
  await finishReplacement(context, present(version, "a restore is an operation"), flags);
}

function* warningsOf(plan: VolumePlanView, flags: ChoiceFlags, dateMs: number): Iterable<string> {
  const { snapshot, working, foreign, left } = plan;
  // A time never finds the backups of another writer.
  const flag = flags.snapshot ? `--snapshot ${working?.id.slice(0, 8)}` : `--at ${working?.at}`;
  if (snapshot.hasWorked === false)
    yield `the services were not known to work when this backup was made.${working ? ` For the last one before that, use ${flag}` : ""}`;
  if (foreign !== undefined)
    yield `another writer with this cluster's id has a backup from ${timeAndAge(foreign, dateMs)}. For that one, use --snapshot ${foreign.id.slice(0, 8)}`;
  for (const each of left) {
    const how = each.command
      ? `To restore it too, run \`orch ${shellLine(each.command)}\`.`
      : "This backup does not have it.";
    yield `the services also have data in ${volumesInWords([each])}, which is not restored. ${how}`;
  }
}

async function requireReplaceable(
  { client }: CommandContext,
  { irreplaceable, target, snapshot }: VolumePlanView,
  nodeName: string,
): Promise<void> {
  if (irreplaceable === undefined) return;
  const { repository = "REPOSITORY" } =
    (await client.get("/v1/backup-targets")).find(({ name }) => name === target) ?? {};
  const restic = shellLine(["restic", "-r", repository, "restore", snapshot.id.slice(0, 8)]);
  const message = `No restore can replace ${volumesInWords(irreplaceable)} on ${nodeName}, because it is a mount point or on a network share`;
  const hint = `Get the files with \`${restic} --target FOLDER\`. Then stop the job, and copy them into place. Or choose another node with --node.`;
  throw new OrchError(fault("invalid", message, hint));
}

function explainMissing(error: unknown): never {
  const reason = faultOf(error);
  if (reason.code !== "not-found" || !("volume" in reason.details)) throw error;
  const hint = `${reason.hint} To restore a deleted volume, run its job, and then this command again.`;
  throw new OrchError({ ...reason, hint: hint.trim() });
}

function requireOneChoice(name: string, plan: VolumePlanView): void {
  if (plan.earlier.length === 0) return;
  const lines = [plan.snapshot, ...plan.earlier].map(
    (each, index) =>
      `  --at ${each.at}  ${index === 0 ? "the new data" : "earlier data"}, ${bytes(each.bytes)}`,
  );
  const message = `${name} has recently started empty or from other data, so its newest backup may lack the data that you want`;
  const hint = "Nothing was changed. Repeat the command with one of these flags.";
  throw new OrchError(fault("conflict", [message, ...lines].join("\n"), hint, { plan }));
}
