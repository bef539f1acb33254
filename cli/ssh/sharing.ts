import { createHash } from "node:crypto";
import {
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { isAbsolute, join, resolve } from "node:path";
import { orNull } from "../../lib/errors.ts";
import { readSettings, type SshSettings } from "./settings.ts";
import { sshEnvironment, type SshTarget, sshUrl } from "./target.ts";

/* Whether commands share a login, and on which socket. See decision 0081. */

/** A socket's path has at most 103 bytes on macOS. The keeper's draft of it needs 29 of them. */
const MAX_FOLDER_BYTES = 74;
/** The two parts of a socket's name. */
const DIGITS = { target: 4, identity: 16 } as const;

/**
 * The socket on which commands share their login to `target`. Null if the user's configuration
 * decides about sharing, or if there is no safe place for a socket.
 */
export async function sharedSocket(
  target: SshTarget,
  settings: SshSettings,
): Promise<string | null> {
  if (process.platform === "win32" || !hasLines(settings, DEFAULTS)) return null;
  if (/^controlpath /m.test(settings.text)) return null;
  const folder = privateFolder();
  if (folder === null || (await statesDefaults(target, settings, folder))) return null;
  // An alias that now leads elsewhere, or another agent, must not get the old login.
  const identity = JSON.stringify([sshUrl(target), settings.text, variablesOf(settings)]);
  return join(folder, hexOf(sshUrl(target), DIGITS.target) + hexOf(identity, DIGITS.identity));
}

/** The sockets of earlier commands among which `sharedSocket` may be. */
export function socketsOf(target: SshTarget): readonly string[] {
  const folder = process.platform === "win32" ? null : privateFolder();
  if (folder === null) return [];
  const pattern = new RegExp(`^${hexOf(sshUrl(target), DIGITS.target)}[0-9a-f]+$`);
  const names = orNull(() => readdirSync(folder)) ?? [];
  return names.filter((name) => pattern.test(name)).map((name) => join(folder, name));
}

function hexOf(text: string, digits: number): string {
  return createHash("sha256").update(text).digest("hex").slice(0, digits);
}

/**
 * The variables that decide where a login leads. A proxy's program may read any, such as
 * AWS_PROFILE, and a relative path depends on PWD.
 */
function variablesOf({ text }: SshSettings): readonly string[] {
  const needsAll = /^(proxy(command|jump) |identityfile [^~/%])/m.test(text);
  return Object.entries(sshEnvironment())
    .filter(([name]) => (needsAll ? !SHELL_NOTES.includes(name) : name === "SSH_AUTH_SOCK"))
    .map(([name, value]) => `${name}=${value}`)
    .toSorted();
}

/** A shell changes these from one command to the next. */
const SHELL_NOTES = ["_", "SHLVL", "OLDPWD"];

const DEFAULTS = ["controlmaster false", "controlpersist no"];
const FALLBACKS = ["controlmaster auto", "controlpath /unset", "controlpersist 1"];

function hasLines({ text }: SshSettings, wanted: readonly string[]): boolean {
  const lines = text.split("\n");
  return wanted.every((line) => lines.includes(line));
}

/**
 * `ssh -G` prints the same for `ControlMaster no` as for no setting. But ssh takes the first value
 * that it reads, so other values after the user's files show which of the two it is.
 */
async function statesDefaults(
  target: SshTarget,
  { files }: SshSettings,
  folder: string,
): Promise<boolean> {
  const probe = join(folder, `probe.${process.pid}`);
  try {
    const setting = /^\s*"?control(master|path|persist)/im;
    if (!files.some((file) => setting.test(readFileSync(file, "utf8")))) return false;
    const includes = files.map((file) => `Include "${resolve(file)}"`);
    writeFileSync(probe, [...includes, "Match final all", ...FALLBACKS, ""].join("\n"));
    return !hasLines(await readSettings(target, probe), FALLBACKS);
  } catch {
    return true;
  } finally {
    rmSync(probe, { force: true });
  }
}

/** Whoever can enter this folder can use the logins, so it must be closed to all other users. */
function privateFolder(): string | null {
  const uid = process.getuid?.();
  const runtime = process.env["XDG_RUNTIME_DIR"] ?? "";
  // After `su`, it belongs to another user, who could replace a folder in it.
  const isOwn = orNull(() => statSync(runtime).uid) === uid;
  for (const base of isOwn ? [runtime, "/tmp"] : ["/tmp"]) {
    const folder = join(base, `orch-logins-${uid}`);
    if (!isAbsolute(base) || Buffer.byteLength(folder) > MAX_FOLDER_BYTES) continue;
    orNull(() => mkdirSync(folder, { mode: 0o700 }));
    const stat = orNull(() => lstatSync(folder));
    if (stat?.isDirectory() && stat.uid === uid && (stat.mode & 0o077) === 0) return folder;
  }
  return null;
}
