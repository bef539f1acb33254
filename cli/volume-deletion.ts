import type { EngineVolumeView } from "../contract/volumes.ts";
import { type Fault, fault, faultOf, OrchError } from "../lib/errors.ts";
import { listInWords } from "../lib/words.ts";
import { pathOf } from "./client/client.ts";
import { canAsk, confirms } from "./confirm.ts";
import type { CommandContext } from "./context.ts";
import { usageError } from "./errors.ts";
import { note, print, printJson } from "./output/output.ts";

/**
 * Lists what would be deleted and where, and asks. Throws OrchError `usage` if nobody can be asked.
 * `job` is removed first, unless it is null.
 */
export async function confirmsDeletion(
  volumes: readonly EngineVolumeView[],
  silent: readonly string[],
  job: string | null,
  { yes }: { readonly yes?: boolean },
): Promise<boolean> {
  if (yes === true) return true;
  if (volumes.length > 0) note("These volumes would be deleted with their data:");
  for (const volume of volumes) note(`  ${placeOf(volume)}`);
  if (silent.length > 0) note(`No answer from ${listInWords(silent)}. Volumes there would stay.`);
  if (!canAsk())
    throw usageError("Nothing was changed, because there is no terminal to ask at", "Add --yes.");
  if (volumes.length === 0) return job === null || confirms(`Remove job ${job}?`);
  const count = volumes.length === 1 ? "this volume" : `these ${volumes.length} volumes`;
  return confirms(job === null ? `Delete ${count}?` : `Remove job ${job} and delete ${count}?`);
}

function placeOf({ name, nodeName, device }: EngineVolumeView): string {
  return `${name} on ${nodeName}${device === null ? "" : ` (the files in ${device} stay)`}`;
}

/** Deletes as many of the volumes as it can. Then throws OrchError if any may be left. */
export async function deleteVolumes(
  { client, json, quiet }: CommandContext,
  volumes: readonly EngineVolumeView[],
  silent: readonly string[],
): Promise<void> {
  const deleted: EngineVolumeView[] = [];
  const failures: Fault[] = [];
  for (const volume of volumes) {
    const { node, name, nodeName } = volume;
    try {
      await client.remove(pathOf("nodes", node, `/volumes/${encodeURIComponent(name)}`));
      deleted.push(volume);
      if (!json && !quiet) note(`Deleted ${placeOf(volume)}.`);
    } catch (error) {
      const { message, hint } = faultOf(error);
      failures.push(fault("conflict", `Cannot delete ${name} on ${nodeName}: ${message}`, hint));
    }
  }
  if (json) printJson(deleted);
  else if (quiet) for (const name of new Set(deleted.map((each) => each.name))) print(name);
  else if (volumes.length === 0 && silent.length === 0) note("There is no volume to delete.");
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
