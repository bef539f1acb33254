import type { WriteView } from "../../../contract/common.ts";
import type { VolumeView } from "../../../contract/volumes.ts";
import { pathOf } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { note, print, printJson } from "../../output/output.ts";
import { printVolumes } from "../../output/views.ts";
import { usageError } from "../../errors.ts";

export interface VolumeForgetFlags {
  readonly slot?: string;
}

/** `orch volume ls` */
export async function volumeLs({ client, json, quiet }: CommandContext): Promise<void> {
  const volumes = await client.get<readonly VolumeView[]>("/v1/volumes");
  if (json) return printJson(volumes);
  if (!quiet) return printVolumes(volumes, client.dateMs);
  for (const name of new Set(volumes.map((volume) => volume.name))) print(name);
}

/** `orch volume inspect NAME` */
export async function volumeInspect({ client }: CommandContext, name: string): Promise<void> {
  printJson(await client.get<readonly VolumeView[]>(pathOf("volumes", name)));
}

/** `orch volume forget NAME` */
export async function volumeForget(
  { client, json, quiet }: CommandContext,
  name: string,
  flags: VolumeForgetFlags,
): Promise<void> {
  const slot = flags.slot === undefined ? null : readSlot(flags.slot);
  const written = await client.write<WriteView>("POST", pathOf("volumes", name, "/forget"), {
    slot,
  });
  if (json) return printJson(written);
  if (quiet) return print(name);
  const user = slot === null ? "Its service" : `Replica ${slot}`;
  note(`The volume ${name} was forgotten. ${user} can start on any node now, without this data.`);
}

function readSlot(text: string): number {
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  const hint = "Give the number of the replica, as `orch volume ls` shows it.";
  throw usageError(`Invalid --slot "${text}"`, hint);
}
