import { once } from "node:events";
import { mkdir, rename } from "node:fs/promises";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { Credentials } from "../../../contract/data/backups.ts";
import { spawnTied } from "../../../io/tied.ts";
import { present } from "../../../lib/assert.ts";
import { decodeInput, encodeOutput } from "../../../lib/channel.ts";
import { sum } from "../../../lib/collections.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { requireReplaceable, requireSource } from "../../../runtime/data/checks.ts";
import { applyChanges, findChanges, shownPath } from "../../../runtime/data/merge.ts";
import { requireClosed } from "../../../runtime/data/open-files.ts";
import { type Place, placeOf, refusal } from "../../../runtime/data/places.ts";
import { keepingReserve, requireRoom } from "../../../runtime/data/room.ts";
import { dataIn, generationFolder } from "../../../runtime/data/store.ts";
import { flush } from "../../../runtime/data/tools.ts";
import type { DataHost } from "../../../runtime/data/work.ts";
import type { BackupParts } from "../backups/context.ts";
import type { Repositories } from "../backups/repositories.ts";
import { failureOf, type OrderRunner } from "../volumes/runner.ts";
import { encodeStep, EXIT, type FilesOrder } from "./requests.ts";
import { makeScratch, removeScratch } from "./scratch.ts";
import { backupSource, requirePath, type Source, storeSource } from "./sources.ts";

export type Messages = AsyncIterable<Uint8Array>;

export interface FilesParts extends Pick<BackupParts, "settings"> {
  readonly nodeName: () => string;
  readonly host: DataHost;
  readonly repositories: Pick<Repositories, "use">;
  readonly between: OrderRunner["between"];
}

export interface Asked {
  readonly order: FilesOrder;
  readonly credentials: Credentials | null;
}

/** Carries out the manager's order. All files have arrived before the first one is passed on. */
export async function* carryOut(
  parts: FilesParts,
  { order, credentials }: Asked,
  messages: Messages,
  signal: AbortSignal,
): Messages {
  const [{ host, settings }, { action, from }] = [parts, order];
  const read = async <Result>(use: (source: Source) => Promise<Result>): Promise<Result> => {
    if (from.kind !== "backup") return use(await storeSource(host, order, from, signal));
    const keys = present(credentials, "an order for a backup has credentials");
    const where = { repository: from.repository, credentials: keys, signal };
    return parts.repositories.use(where, (access) => use(backupSource(access, order, from)));
  };
  let scratch: string | undefined;
  try {
    if (action === "list") {
      const [own, ...inner] = await read((source) => source.list());
      for (const entry of own?.type === "folder" ? inner : [own])
        if (entry !== undefined) yield encodeStep({ entry });
    } else {
      const place = await placeFor(parts, order);
      await requireRoom(place, {});
      const top = dataIn((scratch = await makeScratch(settings.dataDir, place.store)));
      await read(async (source) => {
        await requireRoom(place, { bytes: await source.measure() });
        const copy = (limit: AbortSignal): Promise<void> => source.copy(top, limit);
        await keepingReserve([place], signal, copy, () => Promise.resolve());
      });
      const path = await requirePath(top, order);
      if (action === "download") yield* archiveOf(path, scratch);
      else yield* restore(parts, order, { place, top }, messages, signal);
    }
  } catch (error) {
    throw new OrchError(failureOf(error, parts.nodeName()), error);
  } finally {
    if (scratch !== undefined) await removeScratch(settings.dataDir, scratch);
  }
  yield EXIT;
}

/** A download from a backup needs only room, so that it also works without the volume's node. */
async function placeFor({ host, settings }: FilesParts, order: FilesOrder): Promise<Place> {
  const { action, from, part, name } = order;
  if (action === "download" && from.kind === "backup")
    return { part, name, live: "", anchor: "", store: join(settings.dataDir, "backups", "files") };
  const place = await placeOf(host, part);
  if (action === "download") return place;
  await requireReplaceable(host, place);
  if ((await requireSource(place)) === "folder") return place;
  const hint = "Get it with --to DIR, or restore the volume without --path.";
  throw refusal({ name, part }, "running containers would keep the old file", hint);
}

/** The archive has one member at its top, which is called `data`. */
async function* archiveOf(path: string, scratch: string): Messages {
  const cwd = join(scratch, "archive");
  await mkdir(cwd);
  await rename(path, dataIn(cwd));
  const words = ["-c", "--numeric-owner", "--sparse", "-f", "-", "data"];
  const tar = spawnTied("tar", words, { cwd, env: { PATH: process.env["PATH"] } });
  const ended = Promise.all([text(tar.stderr), once(tar, "exit")]);
  ended.catch(() => undefined);
  try {
    for await (const data of tar.stdout)
      if (Buffer.isBuffer(data)) yield encodeOutput({ kind: "stdout", data });
    const [complaint] = await ended;
    if (tar.exitCode !== 0)
      throw new OrchError(fault("data-unwritable", `Cannot pack the files: ${complaint}`, ""));
  } finally {
    tar.kill("SIGKILL");
  }
}

async function* restore(
  { host, nodeName, between }: FilesParts,
  { neighbours, aside: id }: FilesOrder,
  { place, top }: { readonly place: Place; readonly top: string },
  messages: Messages,
  signal: AbortSignal,
): Messages {
  const changes = await findChanges(place, top, signal);
  if (changes.length === 0) return;
  // A capture opens files too, so it must not run during the look at them.
  await between(neighbours, () => requireClosed(host, place, changes, signal));
  const folder = dataIn(generationFolder(place, id));
  const sizes = changes.flatMap((change) => change.bytes ?? []);
  const bytes = sizes.length === 0 ? null : sum(sizes);
  for (const { path, action, files, isFolder } of changes)
    yield encodeStep({ change: { path: shownPath(path) + (isFolder ? "/" : ""), action, files } });
  yield encodeStep({ aside: { id, nodeName: nodeName(), folder, bytes } });
  const answer = await messages[Symbol.asyncIterator]().next();
  if (answer.done === true || decodeInput(answer.value).kind !== "stdin") return;
  await flush(top, signal);
  await between(neighbours, async () => {
    await requireClosed(host, place, changes, signal);
    await applyChanges(place, top, changes, folder);
  });
  await flush(place.store, signal);
}
