import { homedir } from "node:os";
import { join } from "node:path";
import type { Credentials } from "../../contract/data/backups.ts";
import { runProgram } from "../../io/programs.ts";
import { sftpAddress } from "../../lib/sftp-address.ts";
import { decodeText } from "../../lib/typed-text.ts";
import { usageError } from "../errors.ts";
import { readPasswordFile } from "../password.ts";

export interface SshFlags {
  readonly sshKey?: string;
  readonly knownHosts?: string;
}

/** The nodes trust only those keys of the server that the user trusts now. Throws OrchError. */
export async function readSshKeys(
  repository: string,
  { sshKey, knownHosts: file = join(homedir(), ".ssh", "known_hosts") }: SshFlags,
): Promise<Credentials["ssh"]> {
  const { user, host, port } = sftpAddress(repository);
  const key = sshKey === undefined ? "" : decodeText(readPasswordFile(sshKey));
  if (!key.includes("PRIVATE KEY-----"))
    throw usageError(
      sshKey === undefined ? "A repository on SFTP needs a key" : `${sshKey} is no private key`,
      "Use --ssh-key FILE, with a private key of OpenSSH that has no passphrase.",
    );
  const name = port === 22 ? host : `[${host}]:${port}`;
  const { stdout, stderr, end } = await runProgram("ssh-keygen", ["-F", name, "-f", file]);
  if (end === "ENOENT") throw usageError("ssh-keygen is missing", "Install OpenSSH's client.");
  if (end !== 0)
    throw usageError(
      `${file} has no key of the server ${name}${stderr && `: ${stderr.trim()}`}`,
      `Connect once with \`sftp -P ${port} ${user}@${host.includes(":") ? `[${host}]` : host}\` and check the fingerprint, or use --known-hosts FILE.`,
    );
  // ssh refuses a key with Windows' line ends, or without the last one.
  return { privateKey: `${key.trim().replaceAll("\r", "")}\n`, knownHosts: stdout };
}
