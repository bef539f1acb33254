import type { ForgetOutlook } from "../../../contract/data/volumes.ts";
import { someInWords } from "../../../lib/words.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { note, print, printJson } from "../../output/output.ts";
import { readSlot } from "../../volume-data.ts";
import { orchWith, ownCommand } from "../../output/command-line.ts";

export interface VolumeForgetFlags {
  readonly slot?: string;
  readonly use?: string;
  readonly ignoreFound?: true;
}

/** `orch volume forget NAME` */
export async function volumeForget(
  { client, json, quiet }: CommandContext,
  name: string,
  flags: VolumeForgetFlags,
): Promise<void> {
  const { use, ignoreFound } = flags;
  if (use !== undefined && ignoreFound)
    throw usageError("--use does not work with --ignore-found", "Choose one of them.");
  const slot = readSlot(flags.slot);
  const ahead =
    use === undefined
      ? await client.get("/v1/volumes/{name}/forget", { name, slot: slot ?? undefined })
      : null;
  const written = await client.write("POST /v1/volumes/{name}/forget", {
    name,
    body: { slot, use, ignoreFound },
  });
  if (json) return printJson(written);
  if (quiet) return print(name);
  if (ahead === null) return note(`The volume ${name} is now the one on ${use}.`);
  const outlook = ignoreFound ? { ...ahead, foundOn: [] } : ahead;
  for (const line of forgetLines(name, slot, outlook)) note(line);
}

/** Says with which data the service starts.  */
function* forgetLines(name: string, slot: number | null, outlook: ForgetOutlook): Iterable<string> {
  const done = `The volume ${name} was forgotten. ${slot === null ? "Its service" : `Replica ${slot}`}`;
  const { foundOn, staysOn, copiesOn } = outlook;
  if (foundOn.length > 1)
    yield `${done} uses one of the volumes of this name that were found on ${someInWords(foundOn)}. \`orch ps\` says if you must choose.`;
  else if (foundOn.length === 1)
    yield `${done} starts with the volume of this name that was found on ${foundOn[0]}, if it can run there.`;
  else if (staysOn.length > 0)
    yield `${done} gets the old data again if it starts on ${someInWords(staysOn)}. On other nodes it starts without this data.`;
  else yield `${done} starts without this data.`;
  if (copiesOn[0] === undefined) return;
  const words = [
    "volume",
    "recover",
    name,
    ...(slot === null ? [] : ["--slot", String(slot)]),
    "--from",
    copiesOn[0],
  ];
  yield `Copies stay on ${someInWords(copiesOn)}. To use one, run \`${orchWith(ownCommand())(...words)}\` when the service has started.`;
}
