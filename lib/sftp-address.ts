import { fault, OrchError } from "./errors.ts";

/** No user or host begins with a dash or has a space, so neither can become an option of ssh. */
export interface SftpAddress {
  readonly user: string;
  /** An IPv6 address has no brackets. */
  readonly host: string;
  readonly port: number;
  /** A relative path begins in the user's home. */
  readonly path: string;
}

/* restic's two forms. It would decode `%`, `?` and `#` in only one, and servers expand no `~`. */
const SHORT = /^sftp:(?<user>\w[\w.-]*)@(?<host>\w[\w.-]*):(?<path>[^~].*)$/u;
const LONG =
  /^sftp:\/\/(?<user>\w[\w.-]*)@(?:(?<host>\w[\w.-]*)|\[(?<ip>[\da-fA-F:.]+)\])(?::(?<port>[1-9]\d*))?\/(?<path>[^~].*)$/u;

export function isSftp(repository: string): boolean {
  return repository.startsWith("sftp:");
}

/** Throws OrchError `invalid`, which does not repeat the text, because it may have a password. */
export function sftpAddress(repository: string): SftpAddress {
  const parts = (SHORT.exec(repository) ?? LONG.exec(repository))?.groups ?? {};
  const { user, ip, host = ip, port = "22", path } = parts;
  if (user && host && path && Number(port) <= 65_535 && !/[%?#\p{Cc}]/u.test(path))
    return { user, host: host.toLowerCase(), port: Number(port), path };
  const hint = "Write sftp:USER@HOST:/PATH or sftp://USER@HOST:PORT//PATH, without ~, %, ? or #.";
  throw new OrchError(fault("invalid", "The repository is not a plain SFTP address", hint));
}

export function sftpText({ user, host, port, path }: SftpAddress): string {
  if (host.includes(":")) return `sftp://${user}@[${host}]:${port}/${path}`;
  return port === 22 ? `sftp:${user}@${host}:${path}` : `sftp://${user}@${host}:${port}/${path}`;
}
