import { once } from "node:events";
import { statfs } from "node:fs/promises";
import { connect } from "node:net";
import { posix, resolve } from "node:path";
import { codeOf, fault, OrchError } from "../../../lib/errors.ts";
import { isSftp, sftpAddress, sftpText } from "../../../lib/sftp-address.ts";

const CONNECT_MS = 10_000;
/** The kernel's numbers for file systems that only one machine mounts. */
const LOCAL_FILE_SYSTEMS: readonly number[] = Object.values({
  ext: 0xef53,
  xfs: 0x58465342,
  btrfs: 0x9123683e,
  zfs: 0x2fc12fc1,
  f2fs: 0xf2f52010,
  bcachefs: 0xca451a4e,
  fat: 0x4d44,
  exfat: 0x2011bab0,
  ntfs: 0x7366746e,
  overlay: 0x794c7630,
  tmpfs: 0x01021994,
});

/** Returns the one way to write a repository. Throws OrchError `invalid`. */
export function normalRepository(given: string): string {
  if (given.startsWith("/") && !given.includes("\0")) return resolve(given);
  if (isSftp(given)) {
    const address = sftpAddress(given);
    return sftpText({ ...address, path: posix.join(address.path, ".") });
  }
  serverOf(given);
  return given.replace(/\/+$/u, "");
}

export function isPath(repository: string): boolean {
  return repository.startsWith("/");
}

/** Whether the repository is on a disk of this machine. */
export async function isLocal(repository: string): Promise<boolean> {
  const found = isPath(repository) ? await statfs(repository).catch(() => null) : null;
  return found !== null && LOCAL_FILE_SYSTEMS.includes(found.type);
}

/** No error repeats the text, because it may have a password. */
function serverOf(repository: string): URL {
  const [, scheme = "https://", rest = ""] =
    /^s3:(https?:\/\/)?([^/\s]\S*)$/u.exec(repository) ?? [];
  const url = URL.parse(scheme + rest);
  const hint =
    "Write s3:HOST/BUCKET, s3:http://HOST:PORT/BUCKET/FOLDER, sftp:USER@HOST:/PATH or an absolute path.";
  if (url === null || /[@?#\0]/u.test(rest))
    throw new OrchError(fault("invalid", "The repository is not a plain S3 address or path", hint));
  if (/^\/[A-Za-z0-9][\w.-]{1,61}[A-Za-z0-9](?:\/|$)/u.test(url.pathname)) return url;
  throw new OrchError(fault("invalid", "The repository has no valid name of a bucket", hint));
}

/** Null if the node makes no direct connection. */
function endpointOf(repository: string): { readonly host: string; readonly port: number } | null {
  if (isSftp(repository)) return sftpAddress(repository);
  if (isPath(repository) || Object.keys(process.env).some((name) => /^https?_proxy$/iu.test(name)))
    return null;
  const { hostname, port, protocol } = serverOf(repository);
  const host = hostname.replaceAll(/[[\]]/gu, "");
  return { host, port: Number(port) || (protocol === "http:" ? 80 : 443) };
}

/** Throws OrchError `unreachable` if the server takes no connection. */
export async function requireServer(repository: string): Promise<void> {
  const endpoint = endpointOf(repository);
  if (endpoint === null) return;
  const socket = connect(endpoint.port, endpoint.host);
  const signal = AbortSignal.timeout(CONNECT_MS);
  try {
    await once(socket, "connect", { signal });
  } catch (error) {
    const message = `Cannot reach the ${isSftp(repository) ? "SFTP" : "S3"} server ${endpoint.host} on port ${endpoint.port}: ${signal.aborted ? "no answer" : codeOf(error)}`;
    const hint = "Check the address, and that the server is up and open to all nodes.";
    throw new OrchError(fault("unreachable", message, hint), error);
  } finally {
    socket.destroy();
  }
}
