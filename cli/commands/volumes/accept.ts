import type { CommandContext } from "../../context.ts";
import { note, print, printJson } from "../../output/output.ts";
import { readReplica } from "../../volume-data.ts";
import type { OperationFlags } from "./operations.ts";

/** `orch volume accept VOLUME` */
export async function volumeAccept(
  { client, json, quiet }: CommandContext,
  text: string,
  flags: OperationFlags,
): Promise<void> {
  const { name, slot, shortName } = await readReplica(client, text, flags.slot);
  const written = await client.write("POST /v1/volumes/{name}/accept", { name, body: { slot } });
  if (json) return printJson(written);
  if (quiet) return print(name);
  if (!written.changed)
    return note(`Nothing is wrong with ${shortName} that needs to be accepted.`);
  note(
    `The present data of ${shortName} is accepted. \`orch status\` shows whether its services run.`,
  );
  note(
    "Nothing was deleted. `orch volume ls --kept` lists the other data, and `orch volume prune` deletes it.",
  );
}
