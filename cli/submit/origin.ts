import { createHash, randomUUID } from "node:crypto";
import {
  linkSync,
  mkdirSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { hostname } from "node:os";
import { basename, dirname, join, resolve } from "node:path";
import { readFileText } from "../../io/files.ts";
import { codeOf } from "../../lib/errors.ts";
import type { Origin } from "../../state/jobs/job.ts";
import { stateFolder } from "../state-folder.ts";

/**
 * Files in these folders stand for an open pipe or for stdin, as in `orch run <(generate)`. The
 * next pipe reuses the name, so such a file cannot be a job's origin.
 */
const PIPE_FOLDERS = /^\/(?:dev|dev\/fd|proc\/.+\/fd)$/;

/**
 * Returns the origin of a Compose file, or null for stdin and other pipes. The name of the job, the
 * file `.env` and relative paths come from the file's folder. So two links to one file are
 * different origins, but two links to one folder are the same origin.
 */
export function fileOrigin(file: string): Extract<Origin, { kind: "file" }> | null {
  if (file === "-") return null;
  try {
    const folder = realpathSync(dirname(resolve(file)));
    if (PIPE_FOLDERS.test(folder)) return null;
    const path = join(folder, basename(file));
    return { kind: "file", machine: machineId(), host: hostname(), path };
  } catch {
    // The path of the folder cannot be read, for example because it is not valid UTF-8.
    return null;
  }
}

/**
 * Returns an id that no other machine has. Host names are often the same, and one id alone is
 * sometimes copied, so this is a hash of three things:
 * - a random id in the user's home folder, which a new container does not have
 * - the id of the system, which differs if home folders are copied or shared
 * - the inode of the root folder, which differs between containers that share a home folder
 */
function machineId(): string {
  const hash = createHash("sha256");
  hash.update(`${ownId()}\n${readId("/etc/machine-id") ?? ""}\n${statSync("/").ino}`);
  return hash.digest("base64url");
}

/**
 * Returns the random id in the user's home folder, and creates it first if necessary. If the id
 * cannot be stored, every call returns a new id, so a guessed name never updates a job.
 */
function ownId(): string {
  const folder = stateFolder();
  const path = join(folder, "machine-id");
  const known = readId(path);
  if (known !== null && known !== "") return known;
  const id = randomUUID();
  const draft = `${path}.${id}`;
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    try {
      writeFileSync(draft, `${id}\n`, { mode: 0o600 });
      if (known === "") renameSync(draft, path);
      // Another command may be creating the id at the same time. Linking never overwrites a file,
      // so both commands use the first id.
      else linkSync(draft, path);
    } finally {
      rmSync(draft, { force: true });
    }
  } catch (error) {
    if (codeOf(error) !== "EEXIST") return id;
  }
  return readId(path) ?? id;
}

function readId(path: string): string | null {
  return readFileText(path)?.trim() ?? null;
}
