import type { KeptView } from "../contract/data/volume-data.ts";
import type { EngineVolumeView } from "../contract/data/volumes.ts";
import { type Fault, fault, faultOf, OrchError } from "../lib/errors.ts";
import { listInWords } from "../lib/words.ts";
import type { Client } from "./client/client.ts";
import { confirms, requireTerminal } from "./confirm.ts";
import type { CommandContext } from "./context.ts";
import { deleteKept, keptLine } from "./kept-data.ts";
import { readData } from "./volume-data.ts";
import { note, print, printJson } from "./output/output.ts";

/**
 * Lists what would be deleted and where, and asks. Throws OrchError `usage` if nobody can be asked.
 * `job` is removed first, unless it is null.
 */
export async function confirmsDeletion(
  { client }: CommandContext,
  volumes: readonly EngineVolumeView[],
  silent: readonly string[],
  job: string | null,
  { yes }: { readonly yes?: boolean },
): Promise<boolean> {
  if (yes === true) return true;
  if (volumes.length > 0) note("These volumes would be deleted with their data:");
  for (const volume of volumes) note(`  ${placeOf(volume)}`);
  for (const row of await keptWith(client, volumes)) note(`  ${keptLine(row, client.dateMs)}`);
  if (silent.length > 0) note(`No answer from ${listInWords(silent)}. Volumes there would stay.`);
  requireTerminal();
  if (volumes.length === 0) return job === null || confirms(`Remove job ${job}?`);
  const count = volumes.length === 1 ? "this volume" : `these ${volumes.length} volumes`;
  return confirms(job === null ? `Delete ${count}?` : `Remove job ${job} and delete ${count}?`);
}

/**
 * Returns the copies and the old data of the volumes. The row of a named volume that was left in an
 * engine goes with that volume, but a row of anonymous ones may stand for several.
 */
async function keptWith(
  client: Client,
  volumes: readonly EngineVolumeView[],
): Promise<readonly KeptView[]> {
  const kept = volumes.length === 0 ? [] : (await readData(client)).kept;
  return kept.filter(
    (row) =>
      (row.kind === "copy" || row.kind === "aside" || row.name.endsWith(":anonymous")) &&
      row.kind !== "work" &&
      !row.isBeingDeleted &&
      volumes.some((each) => isDataOf(each, row)),
  );
}

function isDataOf({ name, isAnonymous }: EngineVolumeView, row: KeptView): boolean {
  return isAnonymous
    ? name.startsWith(`${row.shortName}.${row.slot}_`)
    : name === row.name.replaceAll(/\{\{ *\.Task\.Slot *\}\}/g, String(row.slot));
}

/** Deletes the kept data, except that of a volume which has failed to go or still has an owner. */
async function deleteOrphans(
  context: CommandContext,
  kept: readonly KeptView[],
  failed: readonly EngineVolumeView[],
): Promise<void> {
  const records = kept.length === 0 ? [] : (await readData(context.client)).volumes;
  const isNeeded = (row: KeptView): boolean =>
    failed.some((each) => isDataOf(each, row)) ||
    records.some(({ name, slot }) => name === row.name && slot === row.slot);
  for (const row of context.json ? [] : kept.filter(isNeeded))
    note(`Kept ${keptLine(row, context.client.dateMs)}.`);
  await deleteKept(
    context,
    kept.filter((row) => !isNeeded(row)),
  );
}

function placeOf({ name, nodeName, device }: EngineVolumeView): string {
  return `${name} on ${nodeName}${device === null ? "" : ` (the files in ${device} stay)`}`;
}

/**
 * Deletes as many of the volumes as it can. Then throws OrchError if any may be left. `folders` are
 * deleted already, and are listed with them.
 */
export async function deleteVolumes(
  context: CommandContext,
  volumes: readonly EngineVolumeView[],
  silent: readonly string[],
  folders: readonly EngineVolumeView[] = [],
): Promise<void> {
  const { client, json, quiet } = context;
  const kept = await keptWith(client, volumes);
  const deleted: EngineVolumeView[] = [...folders];
  const failures: Fault[] = [];
  for (const volume of volumes) {
    const { node, name, nodeName } = volume;
    try {
      await client.remove("/v1/nodes/{id}/volumes/{name}", { id: node, name });
      deleted.push(volume);
      if (!json && !quiet) note(`Deleted ${placeOf(volume)}.`);
    } catch (error) {
      const { message, hint } = faultOf(error);
      failures.push(fault("conflict", `Cannot delete ${name} on ${nodeName}: ${message}`, hint));
    }
  }
  const failed = volumes.filter((each) => !deleted.includes(each));
  await deleteOrphans(context, kept, failed).catch((error: unknown) =>
    failures.push(faultOf(error)),
  );
  if (json) printJson(deleted);
  else if (quiet) for (const name of new Set(deleted.map((each) => each.name))) print(name);
  else if (volumes.length + folders.length + silent.length === 0)
    note("There is no volume to delete.");
  if (silent.length > 0) failures.push(silentFault(silent));
  const [first] = failures;
  if (first !== undefined)
    throw new OrchError({ ...first, message: failures.map(({ message }) => message).join("\n") });
}

export function silentFault(silent: readonly string[]): Fault {
  const message = `No answer from ${listInWords(silent)}, so no volume was deleted there`;
  const hint = "Repeat this when the node and its engine are back. See `orch node ls`.";
  return fault("conflict", message, hint, { silent });
}
