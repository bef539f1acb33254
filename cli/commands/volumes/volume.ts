import type { VolumeDataView, VolumeDetails } from "../../../contract/data/volume-data.ts";
import type { CommandContext } from "../../context.ts";
import { note, print, printJson } from "../../output/output.ts";
import { printKept, printOperations, printVolumes } from "../../output/volumes.ts";
import { noteworthy, readData } from "../../volume-data.ts";

/** `orch volume ls` */
export async function volumeLs({ client, json, quiet }: CommandContext): Promise<void> {
  const data = await readData(client, undefined, json || !quiet);
  // Scripts get the rows of /v1/volumes, and may pass their names to other commands.
  const volumes = withKept(data).filter(({ isTied }) => isTied || !(json || quiet));
  if (json) return printJson(volumes);
  if (quiet) return printNames(volumes);
  printVolumes(volumes, client.dateMs);
  const { operations, kept } = noteworthy(data);
  if (operations.length > 0) {
    print("");
    printOperations(operations, client.dateMs);
  }
  if (kept.length === 0) return;
  print("");
  printKept(kept, client.dateMs);
  note("No service uses kept data. `orch volume prune` deletes it.");
}

/** `orch volume ls --kept` */
export async function keptLs({ client, json, quiet }: CommandContext): Promise<void> {
  const { kept } = await readData(client);
  if (json) printJson(kept);
  else if (quiet) printNames(kept);
  else printKept(kept, client.dateMs);
}

function printNames(rows: readonly { readonly name: string }[]): void {
  for (const name of new Set(rows.map((row) => row.name))) print(name);
}

function withKept({ volumes, kept }: VolumeDataView): readonly VolumeDetails[] {
  const rows = Map.groupBy(kept, ({ name, slot }) => `${name} ${slot}`);
  return volumes.map((each) => ({ ...each, kept: rows.get(`${each.name} ${each.slot}`) ?? [] }));
}

/** `orch volume inspect NAME` */
export async function volumeInspect({ client }: CommandContext, name: string): Promise<void> {
  const data = await readData(client, name, true);
  printJson(
    data.volumes.length > 0 ? withKept(data) : await client.get("/v1/volumes/{name}", { name }),
  );
}
