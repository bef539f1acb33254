import { lstatSync } from "node:fs";
import { text } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { extract } from "tar-stream";
import { Channel } from "../../client/channel.ts";
import type { Client } from "../../client/client.ts";
import { usageError } from "../../errors.ts";
import { note } from "../../output/output.ts";

/* Finds out who owns files in a container. The engine tells that only in an archive. */

export interface Owner {
  readonly uid: number;
  readonly gid: number;
}

const MAX_ACCOUNT_BYTES = 1 << 20;

/** Reads only the first member of a path's archive. Null if that fails. */
async function peek(
  client: Client,
  task: string,
  path: string,
  wantsContent: boolean = false,
): Promise<(Owner & { readonly content: string }) | null> {
  const channel = await Channel.open(client, task, "copy-from", { path }).catch(() => null);
  if (channel === null) return null;
  const archive = extract();
  const found = new Promise<Awaited<ReturnType<typeof peek>>>((resolve) => {
    archive.on("error", () => resolve(null)).on("close", () => resolve(null));
    archive.once("entry", ({ uid, gid, size }, body) => {
      body.on("error", () => undefined);
      const read = wantsContent && size <= MAX_ACCOUNT_BYTES ? text(body) : Promise.resolve("");
      read.then(
        (content) => resolve({ uid, gid, content }),
        () => resolve(null),
      );
    });
  });
  const chunks = async function* (): AsyncIterable<Buffer> {
    for await (const output of channel.outputs())
      if (output.kind === "stdout") yield Buffer.from(output.data);
  };
  pipeline(chunks(), archive).catch(() => archive.destroy());
  return found.finally(() => {
    channel.close();
    archive.destroy();
  });
}

/** Compares with the first of `places` that exists. If root owns that, no right can be lost. */
export async function warnOfOwner(
  client: Client,
  task: string,
  from: string,
  places: readonly string[],
): Promise<void> {
  for (const path of places) {
    const [there, { uid }] = [await peek(client, task, path), lstatSync(from)];
    if (there === null) continue;
    if (there.uid !== 0 && there.uid !== uid)
      note(
        `Warning: the copy belongs to user ${uid}, unlike ${path} before it. If the task must write there, repeat the command with --chown ${there.uid}:${there.gid}`,
      );
    return;
  }
}

/** Reads USER[:GROUP]. Without a group, a name has its own, and a number is also the group. */
export async function ownerNamed(client: Client, task: string, words: string): Promise<Owner> {
  const [, user, group] = /^([^:\s]+)(?::([^:\s]+))?$/u.exec(words) ?? [];
  if (user === undefined)
    throw usageError(`Invalid --chown "${words}"`, "Write USER or USER:GROUP, such as 33:33.");
  const idsOf = async (name: string, file: string): Promise<readonly [number, number]> => {
    if (/^\d{1,9}$/u.test(name)) return [Number(name), Number(name)];
    const lines = (await peek(client, task, file, true))?.content.split("\n") ?? [];
    const [, , id, gid] = lines.find((line) => line.startsWith(`${name}:`))?.split(":") ?? [];
    if (id !== undefined) return [Number(id), Number(gid)];
    throw usageError(`The task has no "${name}" in ${file}`, "Give --chown a number.");
  };
  const [uid, gid] = await idsOf(user, "/etc/passwd");
  return { uid, gid: group === undefined ? gid : (await idsOf(group, "/etc/group"))[0] };
}
