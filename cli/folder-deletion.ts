import type { KeptView } from "../contract/data/volume-data.ts";
import { useObstacle } from "../contract/data/volume-obstacle.ts";
import type { EngineVolumeView } from "../contract/data/volumes.ts";
import { fault, OrchError } from "../lib/errors.ts";
import { listInWords } from "../lib/words.ts";
import type { Client } from "./client/client.ts";
import type { CommandContext } from "./context.ts";
import { usageError } from "./errors.ts";
import { deleteKept } from "./kept-data.ts";
import { orchWith, ownCommand } from "./output/command-line.ts";
import { note } from "./output/output.ts";
import { readData } from "./volume-data.ts";
import { silentFault } from "./volume-deletion.ts";

/*
 * Deletes folders in a job's home: it forgets each record, and then prunes what that leaves. The
 * cluster lists the data between both steps, so the same command goes on after an interruption.
 */

/** Whether the name is `<job>:<path>`, which no volume of an engine has. */
export function isFolderName(name: string): boolean {
  return /[/:]/.test(name) && !/^[^/:]+\.[^/:]+:anonymous$/.test(name);
}

/** Returns each folder on each node that has it. Throws OrchError if one must not be deleted. */
export async function findFolders(
  client: Client,
  names: readonly string[],
): Promise<readonly EngineVolumeView[]> {
  const found = new Map<string, EngineVolumeView>();
  for (const given of names) {
    if (!given.includes(":")) throw notInHome(given);
    const { volumes, kept } = await readData(client, given);
    const places = [
      ...volumes,
      ...kept.filter(({ kind }) => kind === "forgotten" || kind === "left"),
    ];
    if (places.length === 0) {
      const message = `No node has the folder ${given}, but the cluster keeps older data of it`;
      const hint = `\`orch volume prune ${given}\` deletes that.`;
      throw new OrchError(fault("not-found", message, hint));
    }
    const down = volumes.filter(({ nodeStatus }) => nodeStatus === "down");
    if (down.length > 0) throw new OrchError(silentFault(down.map(({ nodeName }) => nodeName)));
    for (const { name, job, node, nodeName } of places) {
      const plain = { usedBy: [], isExternal: false, isAnonymous: false, device: null };
      found.set(`${node} ${name}`, { name, node, nodeName, job, ...plain });
    }
  }
  const all = [...found.values()];
  for (const folder of all) await requireDeletable(client, folder, all);
  return all;
}

function notInHome(name: string): OrchError {
  const message = `${name} is a folder outside a job's home, which orch never deletes`;
  return usageError(message, "Delete it on its node, and then run `orch volume forget`.");
}

async function requireDeletable(
  client: Client,
  { name, nodeName }: EngineVolumeView,
  chosen: readonly EngineVolumeView[],
): Promise<void> {
  const { folder } = await client.get("/v1/volumes/{name}/forget", { name });
  if (!folder?.isInHome) throw notInHome(name);
  const obstacle = useObstacle({ name, nodeName, usedBy: folder.usedBy });
  if (obstacle !== null) throw new OrchError(obstacle);
  const others = folder.nested.filter((other) => !chosen.some((each) => each.name === other));
  if (others.length === 0) return;
  const names = new Set([...chosen.map((each) => each.name), ...others]);
  const hint = `\`${orchWith(ownCommand())("volume", "rm", ...names)}\` deletes them together.`;
  const message = `${name} has files in common with ${listInWords(others)}`;
  throw new OrchError(fault("conflict", message, hint));
}

/** Deletes the folders with their copies. Throws OrchError if the files of one may be left. */
export async function deleteFolders(
  context: CommandContext,
  folders: readonly EngineVolumeView[],
): Promise<void> {
  if (folders.length === 0) return;
  const { client } = context;
  const names = new Set(folders.map(({ name }) => name));
  const isChosen = ({ name }: { readonly name: string }): boolean => names.has(name);
  // A job may have been deployed while the user was asked.
  for (const folder of folders) await requireDeletable(client, folder, folders);
  const records = (await readData(client)).volumes.filter(isChosen);
  for (const name of new Set(records.map((each) => each.name)))
    await client.write("POST /v1/volumes/{name}/forget", { name, body: { slot: null } });
  const kept = (await readData(client)).kept.filter(isChosen).filter(goesWithFolder);
  const pruned = await deleteKept(context, kept);
  for (const { name, nodeName } of records.filter(({ isUsed }) => !isUsed))
    note(`Forgot ${name}. No task is known to have used it, so any files on ${nodeName} stay.`);
  const left = [
    ...pruned.filter(({ staysOnDisk, nodeStatus }) => staysOnDisk && nodeStatus !== "removed"),
    ...(await readData(client)).volumes.filter(isChosen),
  ].map(({ name, nodeName }) => `${name} on ${nodeName}`);
  if (left.length === 0) return;
  const hint = "It may be behind a link, or in use again. Look at it on that node.";
  throw new OrchError(fault("conflict", `Cannot delete ${listInWords(left)}`, hint));
}

function goesWithFolder({ kind }: KeptView): boolean {
  return ["forgotten", "left", "copy", "aside"].includes(kind);
}
