import { spawn, spawnSync } from "node:child_process";
import { lstatSync, mkdtempSync, renameSync, rmSync, statSync } from "node:fs";
import { basename, dirname, join, posix, resolve } from "node:path";
import { fileKind } from "../../../io/files.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { Channel } from "../../client/channel.ts";
import type { Client } from "../../client/client.ts";
import { endOf, owning, unpack, writeOutput } from "../../client/tar.ts";
import type { CommandContext } from "../../context.ts";
import { runningTask } from "../../running-task.ts";
import { usageError } from "../../errors.ts";
import { fullName } from "../../full-name.ts";
import { type Owner, ownerNamed, warnOfOwner } from "./cp-owner.ts";

/** A path in a task, as in `hello.web.1:/etc/hosts`. */
interface TaskPath {
  readonly task: string;
  readonly path: string;
}

export interface CopyFlags {
  readonly archive?: boolean;
  readonly chown?: string;
}

/**
 * `orch cp SRC DST`: copies between this machine and a task, with the rules of `docker cp`. The
 * program `tar` of this machine reads and writes the files.
 */
export async function cp(
  { client }: CommandContext,
  from: string,
  to: string,
  flags: CopyFlags,
): Promise<void> {
  const [source, target] = [parsePath(from), parsePath(to)];
  if (flags.chown !== undefined && (target === null || from === "-" || flags.archive === true))
    throw usageError(
      "--chown is only for a file or folder that goes into a task",
      target === null ? "Leave it out." : "Use it without - and --archive.",
    );
  if (source !== null && target === null) return copyFrom(client, source, to, flags);
  if (source === null && target !== null) return copyTo(client, from, target, flags);
  const hint =
    "Write it as TASK:PATH, as in hello.web.1:/etc/hosts. A local path may begin with ./";
  throw usageError("Exactly one of the two paths must be in a task", hint);
}

function parsePath(text: string): TaskPath | null {
  if (process.platform === "win32" && /^[a-z]:[\\/]/iu.test(text)) return null;
  const match = /^([^./:][^/:]*):(.+)$/su.exec(text);
  const [, task, path] = match ?? [];
  return task === undefined || path === undefined ? null : { task, path };
}

async function copyFrom(
  client: Client,
  { task, path }: TaskPath,
  to: string,
  { archive = false }: CopyFlags,
): Promise<void> {
  if (archive && to !== "-" && process.getuid?.() !== 0) {
    const hint = "The destination - writes a tar stream with the owners, which `orch cp -` takes.";
    throw usageError("Only root can keep the owners on this machine", hint);
  }
  const { id } = await runningTask(client, await fullName(client, task, "reads"));
  const channel = await Channel.open(client, id, "copy-from", { path });
  try {
    if (to === "-") return await writeOutput(channel, process.stdout);
    if (fileKind(to) === "folder") return await unpackInto(channel, path, to, archive);
    if (statSync(to, { throwIfNoEntry: false })?.isFile() === false)
      throw refusal(`Cannot copy over ${to}, because it is neither a file nor a folder`);
    const isFolder = channel.started.file === "folder";
    if (isFolder && fileKind(to) === "file")
      throw refusal(`Cannot copy the folder ${path} over the file ${to}`);
    if (!isFolder && to.endsWith("/")) throw refusal(`There is no folder ${to}`);
    const parent = dirname(resolve(to));
    if (fileKind(parent) !== "folder") throw refusal(`There is no folder ${parent}`);
    // The copy must be renamed. Unpack it next to its destination first, so that it appears there
    // only when it is complete.
    const folder = mkdtempSync(join(parent, ".orch-cp-"));
    try {
      await unpack(channel, folder, archive);
      const inner = join(folder, basename(path));
      renameSync(lstatSync(inner, { throwIfNoEntry: false }) === undefined ? folder : inner, to);
    } finally {
      rmSync(folder, { recursive: true, force: true });
    }
  } finally {
    channel.close();
  }
}

/**
 * Copies a path of a task into a folder that exists. The archive comes from the task's node, which
 * may be hostile and add other files, such as a `.profile`. So unpack it in a folder of its own,
 * and take only what was asked for.
 */
async function unpackInto(
  channel: Channel,
  path: string,
  to: string,
  keepsOwners: boolean,
): Promise<void> {
  const name = basename(path);
  // The user asked for the whole content of the folder, so accept any file name.
  if (["", ".", ".."].includes(name)) return unpack(channel, to, keepsOwners);
  const folder = mkdtempSync(join(to, ".orch-cp-"));
  try {
    await unpack(channel, folder, keepsOwners);
    if (lstatSync(join(folder, name), { throwIfNoEntry: false }) === undefined)
      throw refusal(`The task's node did not send ${path}`);
    if (lstatSync(join(to, name), { throwIfNoEntry: false }) === undefined)
      return renameSync(join(folder, name), join(to, name));
    // The destination already exists. Let `tar` merge the copy into it, as it does with folders.
    const own = spawn("tar", ["-c", "-f", "-", "-C", folder, "--", name], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    const tar = spawn("tar", ["-x", "-f", "-", ...owning(keepsOwners), "-p", "-C", to], {
      stdio: ["pipe", "inherit", "inherit"],
    });
    tar.stdin.on("error", () => undefined);
    own.stdout.pipe(tar.stdin);
    await Promise.all([endOf(own), endOf(tar)]);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

async function copyTo(
  client: Client,
  from: string,
  { task, path }: TaskPath,
  { archive, chown }: CopyFlags,
): Promise<void> {
  const kind = from === "-" ? null : fileKind(from);
  if (from !== "-" && kind === null) throw refusal(`There is no file or folder ${from}`);
  const { id, image } = await runningTask(client, await fullName(client, task, "changes"));
  if (image === null && (chown !== undefined || archive === true))
    throw usageError(
      `Copies belong to the user of ${task}, because it has no image`,
      "Leave out --chown and --archive.",
    );
  const owner = chown === undefined ? null : await ownerNamed(client, id, chown);
  if (image !== null && from !== "-" && owner === null && archive !== true) {
    const inner = isContent(from) ? [] : [posix.join(path, basename(resolve(from)))];
    await warnOfOwner(client, id, from, [...inner, path, posix.dirname(path)]);
  }
  const channel = await Channel.open(client, id, "copy-to", { path });
  try {
    const { file, name = basename(path) } = channel.started;
    if (from === "-") {
      if (file !== "folder") throw refusal(`There is no folder ${path} in ${task}`);
      return await send(channel, process.stdin);
    }
    if (kind === "folder" && file === "file")
      throw refusal(`Cannot copy the folder ${from} over the file ${path}`);
    if (kind === "file" && file === null && path.endsWith("/"))
      throw refusal(`There is no folder ${path} in ${task}`);
    const tar = spawn("tar", packing(from, file === "folder" ? null : name, owner), {
      stdio: ["ignore", "pipe", "inherit"],
      // Otherwise the tar of macOS adds a file `._NAME` for each file with attributes.
      env: { ...process.env, COPYFILE_DISABLE: "1" },
    });
    const ended = endOf(tar);
    await send(channel, tar.stdout, ended);
  } finally {
    channel.close();
    if (from === "-") process.stdin.destroy();
  }
}

function isContent(path: string): boolean {
  return /(^|\/)\.\/*$/u.test(path);
}

/** The arguments of `tar` that pack a file or folder. If `name` is not null, it is the new name. */
function packing(from: string, name: string | null, owner: Owner | null): string[] {
  const full = resolve(from);
  const [folder, old] = isContent(from) ? [full, "."] : [dirname(full), basename(full)];
  // macOS and Windows have bsdtar, which also packs attributes that Linux would refuse.
  const isBsd = spawnSync("tar", ["--version"], { encoding: "utf8" }).stdout?.startsWith("bsdtar");
  const rename =
    name === null || name === old ? [] : [isBsd ? "-s" : "--transform", renaming(old, name, isBsd)];
  return [
    "-c",
    "-f",
    "-",
    ...(isBsd ? ["--format=gnutar"] : []),
    "--numeric-owner",
    ...(owner === null ? [] : [`${isBsd ? "--uid=" : "--owner=:"}${owner.uid}`]),
    ...(owner === null ? [] : [`${isBsd ? "--gid=" : "--group=:"}${owner.gid}`]),
    ...rename,
    "-C",
    folder,
    "--",
    old,
  ];
}

/** A `sed` expression that replaces the first part of each path, but not the targets of links. */
function renaming(old: string, name: string, isBsd: boolean): string {
  const pattern = old.replaceAll(/[\\^$.*[\]/]/gu, String.raw`\$&`);
  // bsdtar has `~` where sed has `&`.
  const text = name.replaceAll(isBsd ? /[\\~]/gu : /[\\&/]/gu, String.raw`\$&`);
  return `${isBsd ? "" : "s"}/^${pattern}/${text}/S`;
}

/** Sends an archive, and waits until the task's node has unpacked it. */
async function send(
  channel: Channel,
  archive: AsyncIterable<unknown>,
  packed: Promise<void> = Promise.resolve(),
): Promise<void> {
  const sent = channel.sendAll(archive).then(() => packed);
  // If packing fails, the other end must not wait for the rest of the archive.
  sent.catch(() => channel.close());
  for await (const _ of channel.outputs());
  await sent;
}

function refusal(message: string): OrchError {
  return new OrchError(fault("invalid", message, ""));
}
