import { spawn } from "node:child_process";
import { hash } from "node:crypto";
import { once } from "node:events";
import { mkdir, readlink } from "node:fs/promises";
import { hostname } from "node:os";
import { unprotected } from "../../../io/oom-score.ts";
import type { Credentials } from "../../../contract/data/backups.ts";
import { readFileText } from "../../../io/files.ts";
import { runProgram } from "../../../io/programs.ts";
import { type ErrorCode, type Fault, fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { LineDecoder } from "../../../lib/bytes/line-buffer.ts";
import { plain } from "../../../lib/plain.ts";
import { isBefore, ownReleaseHint, versionIn } from "../../../lib/programs.ts";
import { REPAIR_HINT } from "../../../lib/repair-hint.ts";
import { isSftp } from "../../../lib/sftp-address.ts";
import { LABEL_ATTRIBUTE } from "../../../runtime/data/selinux.ts";
import { bootId } from "../../../runtime/local/boot-id.ts";
import { overSsh } from "./sftp.ts";

/* Runs restic, from 0.12 on. Versions before 0.17 tell their failures apart only by words. */

export interface Access {
  readonly repository: string;
  readonly credentials: Credentials;
  /** The folder for restic's cache and temporary files. */
  readonly cache: string;
  readonly signal: AbortSignal;
}

export interface ResticOptions {
  readonly cwd?: string;
  readonly input?: string;
  /** Whether services come first for processor and disk. */
  readonly isBackground?: boolean;
  readonly stallMs?: number;
  /** Takes the lines of stdout, which are then not returned. It says whether they show progress. */
  readonly onLine?: (line: string) => boolean;
  readonly onWritten?: (bytes: number) => void;
}

/** The first version that opens repositories of format 2. It also makes them by default. */
export const FORMAT_2_SINCE = "0.14";

const STALL_MS = 300_000;
/** Status lines and retries move less than this in `STALL_MS`. */
const PROGRESS_BYTES = 1 << 20;
const LOOK_MS = 500;
/** restic gets this long to remove its lock. */
const STOP_MS = 5_000;
const MAX_COMPLAINT_CHARACTERS = 8_000;
const INHERITED = /^(?:PATH|SSL_CERT_(?:FILE|DIR)|(?:HTTPS?|NO)_PROXY)$/iu;
/** Newer versions would repeat even a refusal for 15 minutes. */
const CANNOT_OPEN = /(?:Stat\(<config\/\w*>\) returned error[^]*?){2}\n/u;

const RENAME = 'printf %s "$0" >/proc/sys/kernel/hostname && exec "$@"';
let renaming: Promise<readonly string[]> | undefined;

/**
 * restic takes a lock for stale at once if it has this host's name, and a pid that does not exist.
 * Machines may share a name, so these words give restic one that holds only as far as the pids do.
 * There are none if the node may not make a namespace.
 */
async function underOwnName(): Promise<readonly string[]> {
  const pids = await readlink("/proc/self/ns/pid").catch(() => "");
  const name = `${hash("sha256", bootId() + pids).slice(0, 12)}-${hostname()}`.slice(0, 64);
  const words = ["--uts", "sh", "-c", RENAME, name];
  return (await runProgram("unshare", [...words, "true"])).end === 0 ? ["unshare", ...words] : [];
}

/** Returns the lines of stdout. Throws the signal's reason, or OrchError unless all went well. */
export function restic(
  access: Access,
  words: readonly string[],
  options: ResticOptions = {},
): Promise<readonly string[]> {
  const { repository, credentials } = access;
  if (!isSftp(repository)) return run(access, words, options);
  return overSsh(repository, credentials, (flags) => run(access, [...flags, ...words], options));
}

async function run(
  access: Access,
  words: readonly string[],
  { cwd = "/", input, isBackground, stallMs = STALL_MS, onLine, onWritten }: ResticOptions,
): Promise<readonly string[]> {
  const env = { ...environmentOf(access), ...(isBackground && { GOMAXPROCS: "2" }) };
  await mkdir(access.cache, { recursive: true, mode: 0o700 });
  const command = [...(await (renaming ??= underOwnName())), "restic", ...words];
  access.signal.throwIfAborted();
  const nice = isBackground ? ["nice", "-n10", "ionice", "-t", "-c2", "-n7"] : [];
  // If the node dies, no restic may go on writing where the next one does.
  const tied = unprotected("setpriv", ["--pdeathsig", "INT", ...nice, ...command]);
  // restic would hand the node's terminal to ssh, if the node has one.
  const child = spawn(...tied, { cwd, env, detached: isSftp(access.repository) });
  const [lines, decoder]: [string[], LineDecoder] = [[], new LineDecoder()];
  const seen = { complaint: "", bytes: 0, atMs: performance.now(), isStalled: false };
  const stop = (): void => {
    if (child.killed) return;
    child.kill("SIGINT");
    setTimeout(() => child.kill("SIGKILL"), STOP_MS).unref();
  };
  child.stdout.on("data", (chunk: Buffer) => {
    for (const line of decoder.add(chunk))
      if (onLine === undefined) lines.push(line);
      else if (onLine(line)) seen.atMs = performance.now();
  });
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    if (!child.killed) seen.complaint = (seen.complaint + text).slice(-MAX_COMPLAINT_CHARACTERS);
    if (CANNOT_OPEN.test(seen.complaint)) stop();
  });
  child.stdin.on("error", () => {}).end(input);
  const timer = setInterval(() => {
    const counters = readFileText(`/proc/${child.pid}/io`)?.match(/\d+/gu) ?? [];
    const [read = 0, written = 0] = counters.map(Number);
    if (written > 0) onWritten?.(written);
    if (read + written >= seen.bytes + PROGRESS_BYTES)
      Object.assign(seen, { bytes: read + written, atMs: performance.now() });
    seen.isStalled ||= performance.now() > seen.atMs + stallMs;
    if (seen.isStalled) stop();
  }, LOOK_MS);
  access.signal.addEventListener("abort", stop);
  await once(child, "close").catch((error: unknown) => (seen.complaint = messageOf(error)));
  access.signal.removeEventListener("abort", stop);
  clearInterval(timer);
  access.signal.throwIfAborted();
  if (child.exitCode === 0 && !child.killed && !/^ignoring error/mu.test(seen.complaint))
    return [...lines, ...decoder.end()];
  if (seen.isStalled) seen.complaint += `\nrestic made no progress for ${stallMs / 1000} s`;
  throw failureOf(
    access,
    seen.complaint || `restic ended with ${child.exitCode ?? child.signalCode}`,
  );
}

export async function isResticBefore(access: Access, version: string): Promise<boolean> {
  const [line = ""] = await restic(access, ["version"]);
  return isBefore(versionIn(line), version);
}

/** The flags for a restore that leaves SELinux's labels alone. Before 0.17, it removes none. */
export async function withoutLabels(access: Access): Promise<readonly string[]> {
  return (await isResticBefore(access, "0.18")) ? [] : [`--exclude-xattr=${LABEL_ATTRIBUTE}`];
}

export function newerResticHint(version: string): string {
  return `This needs restic ${version} or later. ${ownReleaseHint("restic")}`;
}

/** Only the node's own user can read a process's environment, unlike its arguments. */
function environmentOf({
  repository,
  credentials: { password, s3 },
  cache,
}: Access): NodeJS.ProcessEnv {
  // Without keys, restic would ask the metadata service of a cloud for some.
  if (repository.startsWith("s3:") && s3 === undefined) {
    const hint = "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use --keys-file.";
    throw new OrchError(fault("invalid", "A repository in S3 needs keys", hint));
  }
  return {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => INHERITED.test(name))),
    RESTIC_REPOSITORY: repository,
    RESTIC_PASSWORD: password,
    RESTIC_CACHE_DIR: cache,
    RESTIC_PROGRESS_FPS: "1",
    TMPDIR: cache,
    AWS_ACCESS_KEY_ID: s3?.keyId,
    AWS_SECRET_ACCESS_KEY: s3?.secretKey,
    AWS_SESSION_TOKEN: s3?.sessionToken,
    AWS_DEFAULT_REGION: s3?.region,
  };
}

const CAUSES: readonly (readonly [RegExp, ErrorCode, hint: string])[] = [
  [/wrong password/u, "unauthorized", "Use the password with which the repository was created."],
  [
    /already locked/u,
    "data-in-use",
    "Try again. The lock of a dead machine ends after 30 minutes.",
  ],
  [/unsupported repository version/u, "conflict", newerResticHint(FORMAT_2_SINCE)],
  [/LRemove .*security\.selinux/u, "conflict", newerResticHint("0.18")],
  [/access key|access denied|signature/iu, "forbidden", "Check the S3 keys and their rights."],
  [/bucket does not exist/u, "invalid", "Check the name of the bucket, or create it first."],
  [
    /config file: .*(?:not exist|no such file)/u,
    "not-found",
    "Check the address of the repository.",
  ],
  [/no space left/u, "too-large", "Free some space on that disk."],
  [
    /dial tcp|no progress|connection reset/u,
    "unreachable",
    "Check that the repository's server is up.",
  ],
];

/** "The repository contains errors" is not among these, because a failing server causes it too. */
const DAMAGES: readonly RegExp[] = [
  /pack \w+: (?:does not exist|unexpected file size)|packs from index missing|pack size does not/u,
  /Load\(<data\/.*(?:no such file|(?:key|file) does not exist)/u,
  /Pack ID does not match|ciphertext verification failed|nonce is invalid|invalid data returned/u,
  /not found in (?:the )?(?:new )?(?:index|repository)|Unknown blob/u,
];
/** What `restore --verify` finds. A server that has failed meanwhile causes the same. */
const MISMATCH = /Unexpected content|Invalid file size|ignoring error for .*: stat .*no such/u;
/** The runner of orders drops details that are too long. */
const DAMAGE_CHARACTERS = 300;

/** The detail `damage` tells the cluster that the repository is damaged. */
export function damageFault(damage: string): Fault {
  return fault("conflict", `The backups are damaged. ${damage}`, REPAIR_HINT, { damage });
}

function failureOf({ repository, credentials: { s3 } }: Access, complaint: string): OrchError {
  const cause = CAUSES.find(([pattern]) => pattern.test(complaint));
  const [, code = "conflict", hint = "Remove the cause, and try again."] = cause ?? [];
  const signs = complaint.includes("returned error") ? DAMAGES : [...DAMAGES, MISMATCH];
  const damage = complaint.split("\n").find((line) => signs.some((each) => each.test(line)));
  const isDamaged = cause === undefined && damage !== undefined;
  const lines = (isDamaged ? damage : complaint)
    .replaceAll(/^(?:Fatal: |.*retrying after \S+ |Is there a repository.*\n.*)/gmu, "")
    .split("\n")
    .flatMap((line) => line.trim().replace(/\.$/u, "") || []);
  // A server may quote the request.
  const reason = [s3?.secretKey, s3?.sessionToken, s3?.keyId].reduce<string>(
    (text, secret) => (secret === undefined ? text : text.replaceAll(secret, "***")),
    [...new Set(lines)].slice(-4).join("; "),
  );
  const message = `Repository ${repository}: ${reason.slice(0, 800)}`;
  return new OrchError(
    isDamaged
      ? damageFault(plain(message).slice(0, DAMAGE_CHARACTERS))
      : fault(code, message, hint),
  );
}
