import type { EngineVolumeView, VolumeSurveyView } from "../../../contract/data/volumes.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import { obstacleOf } from "../../../contract/data/volume-obstacle.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { deleteFolders, findFolders, isFolderName } from "../../folder-deletion.ts";
import { note } from "../../output/output.ts";
import { readData } from "../../volume-data.ts";
import { confirmsDeletion, deleteVolumes, silentFault } from "../../volume-deletion.ts";

export interface VolumeRmFlags {
  readonly anonymous?: boolean;
  readonly yes?: boolean;
}

/** `orch volume rm NAME…`. Deletes nothing if one of the names is refused. */
export async function volumeRm(
  context: CommandContext,
  names: readonly string[],
  flags: VolumeRmFlags,
): Promise<void> {
  if (names.length === 0 && flags.anonymous !== true) {
    const hint = "`orch volume ls` lists them. --anonymous chooses those of removed jobs.";
    throw usageError("No volume is named", hint);
  }
  const found = await context.client.get("/v1/engine-volumes");
  const folders = await findFolders(context.client, names.filter(isFolderName));
  // The engines of other nodes do not matter for a folder.
  const isOnlyFolders = names.every(isFolderName) && flags.anonymous !== true;
  const survey = isOnlyFolders ? { ...found, silent: [] } : found;
  const { kept } = await readData(context.client);
  const gone = kept.find(
    ({ name, isBeingDeleted }) =>
      names.includes(name) &&
      !isBeingDeleted &&
      !isFolderName(name) &&
      !survey.volumes.some((each) => each.name === name),
  );
  if (gone !== undefined && survey.silent.length === 0) {
    const message = `No node has a volume "${gone.name}", but the cluster keeps older data of it`;
    throw new OrchError(
      fault("not-found", message, `\`orch volume prune ${gone.name}\` deletes that.`),
    );
  }
  const chosen = [...new Set(names)].flatMap((name) =>
    isFolderName(name) ? [] : copiesOf(name, survey),
  );
  const isLeft = ({ isAnonymous, usedBy, name }: EngineVolumeView): boolean =>
    isAnonymous && usedBy.length === 0 && !names.includes(name);
  if (flags.anonymous === true) chosen.push(...survey.volumes.filter(isLeft));
  const all = [...chosen, ...folders];
  if (all.length > 0 && !(await confirmsDeletion(context, all, survey.silent, null, flags)))
    return note("Nothing was deleted.");
  await deleteFolders(context, folders);
  await deleteVolumes(context, chosen, survey.silent, folders);
}

/** Returns the volume on each node that has it. Throws OrchError if it must not be deleted. */
function copiesOf(name: string, { volumes, silent }: VolumeSurveyView): EngineVolumeView[] {
  const copies = volumes.filter((volume) => volume.name === name);
  const [obstacle] = copies.flatMap((volume) => obstacleOf(volume) ?? []);
  if (obstacle !== undefined) throw new OrchError(obstacle);
  if (copies.length > 0) return copies;
  if (silent.length > 0) throw new OrchError(silentFault(silent));
  const hint = didYouMean(name, new Set(volumes.map((each) => each.name)), "orch volume ls");
  throw new OrchError(fault("not-found", `No node has a volume "${name}"`, hint, { volume: name }));
}
