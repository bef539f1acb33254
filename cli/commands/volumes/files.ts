import { spawnSync } from "node:child_process";
import { chmodSync, lstatSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { join, posix, resolve } from "node:path";
import type {
  Aside,
  FileChange,
  FileEntry,
  FilesInput,
  FilesSource,
  FilesStep,
} from "../../../contract/data/volume-files.ts";
import { present } from "../../../lib/assert.ts";
import { sum } from "../../../lib/collections.ts";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { isPlain, plainJson } from "../../../lib/plain.ts";
import { shellLine } from "../../../lib/shell.ts";
import { counted } from "../../../lib/words.ts";
import { type ChoiceFlags, choiceOf } from "../../backup/repository.ts";
import { parseAnswer } from "../../boundary.ts";
import { Channel } from "../../client/channel.ts";
import { unpack } from "../../client/tar.ts";
import { confirms, requireTerminal } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { formatAge } from "../../duration.ts";
import { usageError } from "../../errors.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";
import { bytes } from "../../output/stats-table.ts";
import { readReplica } from "../../volume-data.ts";
import type { VolumeRestoreFlags } from "./from-backup.ts";
import { tell } from "./operations.ts";

const SHOWN_CHANGES = 50;

export interface FilesFlags extends ChoiceFlags {
  readonly slot?: string;
  readonly from?: string;
}

interface Opened {
  readonly channel: Channel;
  readonly source: FilesSource;
  /** Reads the next step. Null at the end. */
  readonly next: () => Promise<FilesStep | null>;
}

async function withFiles(
  context: CommandContext,
  [text, flags]: readonly [volume: string, FilesFlags],
  asked: Pick<FilesInput, "action" | "path">,
  use: (opened: Opened) => Promise<void>,
): Promise<void> {
  const { client } = context;
  if (asked.path === "") throw usageError("The path is empty", "A dot means the whole volume.");
  const choice = { ...choiceOf(flags, client.dateMs), target: flags.from };
  const { name, slot } = await readReplica(client, text, flags.slot);
  const route = `/v1/volumes/${encodeURIComponent(name)}/files`;
  const channel = await Channel.openAt(client, route, { ...asked, ...choice, slot });
  const outputs = channel.outputs()[Symbol.asyncIterator]();
  const next = async (): Promise<FilesStep | null> => {
    const output = await outputs.next();
    if (output.done === true || output.value.kind !== "stderr") return null;
    return parseAnswer<FilesStep>(Buffer.from(output.value.data).toString());
  };
  try {
    const source = present((await next())?.source, "the first step names the source");
    tell(context, `Reading ${inWords(source, client.dateMs)}.`);
    await use({ channel, source, next });
  } finally {
    channel.close();
  }
}

function inWords({ kind, id, at, target }: FilesSource, dateMs: number): string {
  if (at === null) return `the files in ${id}`;
  const what = kind === "backup" ? `backup ${id.slice(0, 8)} in ${target}` : `snapshot ${id}`;
  return `${what}, from ${at.slice(0, 19)}Z (${formatAge(dateMs - Date.parse(at))} ago)`;
}

function shown(name: string): string {
  return isPlain(name) ? name : plainJson(name);
}

/** `orch backup files VOLUME [PATH]` */
export function listFiles(
  context: CommandContext,
  volume: string,
  path: string,
  flags: FilesFlags,
): Promise<void> {
  return withFiles(context, [volume, flags], { action: "list", path }, async ({ source, next }) => {
    const found: FileEntry[] = [];
    for (let step; (step = await next());) if (step.entry) found.push(step.entry);
    const entries = found.toSorted((a, b) => (a.name < b.name ? -1 : 1));
    if (context.json) return printJson({ source, entries });
    if (context.quiet) return entries.forEach(({ name }) => print(shown(name)));
    printTable(
      ["TYPE", "OWNER", "SIZE", "MODIFIED", "NAME"],
      entries.map(({ type, uid, gid, bytes: size, modifiedAt, name }) => [
        type,
        `${uid}:${gid}`,
        type === "file" ? bytes(size) : "-",
        new Date(modifiedAt).toJSON()?.replace(/\.\d+/u, "") ?? "-",
        shown(name),
      ]),
    );
  });
}

/** `orch volume restore VOLUME --path PATH [--to DIR]` */
export function restoreFiles(
  context: CommandContext,
  volume: string,
  flags: VolumeRestoreFlags,
): Promise<void> {
  const [path = ".", other] = flags.path ?? [];
  if (other !== undefined)
    throw usageError("--path takes one file or folder", "Run the command once for each.");
  if (flags.node !== undefined || flags.detach === true)
    throw usageError("--node and --detach are only for a whole volume", "Leave them out.");
  if (flags.to !== undefined) return download(context, [volume, flags], path, flags.to);
  return withFiles(context, [volume, flags], { action: "restore", path }, async (opened) => {
    const { channel, source, next } = opened;
    const changes: FileChange[] = [];
    let step = await next();
    for (; step?.change !== undefined; step = await next()) changes.push(step.change);
    const replaced = changes.filter(({ action }) => action === "replace");
    const plan = { source, changes, aside: (replaced.length > 0 && step?.aside) || null };
    if (step === null)
      return context.json ? printJson(plan) : tell(context, "The volume has these files already.");
    const asks = flags.yes !== true;
    if (asks && context.json) requireTerminal({ plan });
    if (asks || !(context.json || context.quiet)) showPlan(changes, plan.aside);
    if (asks) requireTerminal();
    const isWanted = !asks || (await confirms("Restore?"));
    if (!isWanted) return note("Nothing was changed.");
    await channel.send({ kind: "stdin", data: Buffer.from("yes") });
    while ((await next()) !== null);
    if (context.json) return printJson(plan);
    tell(context, `Restored ${counted(sum(changes.map(({ files }) => files)), "file")}.`);
    if (plan.aside === null) return;
    const slot = flags.slot === undefined ? [] : ["--slot", flags.slot];
    const undo = [volume, ...slot, `--path=${path}`, "--snapshot", plan.aside.id];
    tell(context, `To get the replaced files back: orch volume restore ${shellLine(undo)}`);
    tell(context, "They stay until `orch volume prune` deletes them.");
  });
}

function showPlan(changes: readonly FileChange[], aside: Aside | null): void {
  const { replace = [], add = [] } = Object.groupBy(changes, ({ action }) => action);
  for (const { action, path, files } of [...replace, ...add].slice(0, SHOWN_CHANGES))
    note(
      `  ${action.padEnd(7)}  ${shown(path)}`,
      path.endsWith("/") ? ` (${counted(files, "file")})` : "",
    );
  if (changes.length > SHOWN_CHANGES)
    note(`  and ${changes.length - SHOWN_CHANGES} more, which --json lists`);
  const added = counted(sum(add.map(({ files }) => files)), "file");
  note(`This adds ${added} and replaces ${replace.length}. Nothing stops, and nothing is deleted.`);
  if (aside !== null)
    note(`The replaced files are set aside on ${aside.nodeName}, in ${aside.folder}`);
}

/** The copy gets its name only when it is complete. Other members of the archive are dropped. */
function download(
  context: CommandContext,
  volume: readonly [string, FilesFlags],
  path: string,
  folder: string,
): Promise<void> {
  const name = posix.basename(posix.resolve("/", path)) || /[\w-][^/:\\]*$/u.exec(volume[0])?.[0];
  const goal = join(folder, name ?? "data");
  const requireFree = (): void => {
    if (onDisk(goal, () => lstatSync(goal, { throwIfNoEntry: false })) !== undefined)
      throw new OrchError(fault("conflict", `${goal} exists already`, "Choose another folder."));
  };
  requireFree();
  return withFiles(context, volume, { action: "download", path }, async ({ channel, source }) => {
    onDisk(folder, () => mkdirSync(folder, { recursive: true }));
    const scratch = onDisk(folder, () => mkdtempSync(join(folder, ".orch-restore-")));
    try {
      await unpack(channel, scratch);
      requireFree();
      onDisk(goal, () => move(join(scratch, "data"), goal));
    } finally {
      // After a failure, read-only folders may be left.
      spawnSync("chmod", ["-R", "u+rwx", resolve(scratch)]);
      rmSync(scratch, { recursive: true, force: true });
    }
    if (context.json) printJson({ source, path: goal });
    else print(shown(goal));
  });
}

/** Only root can give a read-only folder another parent. */
function move(from: string, to: string): void {
  const stats = lstatSync(from);
  if (stats.isDirectory()) chmodSync(from, 0o700);
  renameSync(from, to);
  if (stats.isDirectory()) chmodSync(to, stats.mode);
}

function onDisk<Result>(path: string, act: () => Result): Result {
  try {
    return act();
  } catch (error) {
    const message = `Cannot write to ${path}: ${messageOf(error)}`;
    throw new OrchError(fault("invalid", message, "Choose another folder with --to."), error);
  }
}
