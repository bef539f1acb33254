import { randomUUID } from "node:crypto";
import { open, readFile, readlink, unlink } from "node:fs/promises";
import type { Credentials } from "../../../contract/data/backups.ts";
import { type ErrorCode, fault, OrchError } from "../../../lib/errors.ts";
import { plain } from "../../../lib/plain.ts";
import { sftpAddress } from "../../../lib/sftp-address.ts";

/* restic reaches an SFTP server through ssh, which gets nothing from the machine's own settings. */

const SETTINGS: readonly string[] = [
  "BatchMode=yes",
  "IdentitiesOnly=yes",
  "PreferredAuthentications=publickey",
  "StrictHostKeyChecking=yes",
  "GlobalKnownHostsFile=/dev/null",
  "UpdateHostKeys=no",
  "ConnectTimeout=10",
  "ServerAliveInterval=15",
];

const CAUSES: readonly (readonly [RegExp, ErrorCode, hint: string])[] = [
  [
    /.*(?:requested strict checking|was revoked).*/u,
    "forbidden",
    "If the server's key was really replaced, put the new one into your known_hosts, and run `orch backup add` or the restore again.",
  ],
  [
    /.*Permission denied \(.*/u,
    "forbidden",
    "Check the user, and that its authorized_keys has the key of --ssh-key, which must have no passphrase.",
  ],
  [/subsystem request failed.*/u, "invalid", "Enable SFTP for this user on the server."],
  [
    /.*(?:timed out|not responding|connect to host|resolve hostname|closed by|reset by).*/u,
    "unreachable",
    "Check the address, and that the server is up and open to all nodes.",
  ],
];

/** Calls `run` with the flags that restic needs. If ssh has failed, its reason is thrown. */
export async function overSsh<Result>(
  repository: string,
  { ssh }: Credentials,
  run: (flags: readonly string[]) => Promise<Result>,
): Promise<Result> {
  if (ssh === undefined)
    throw new OrchError(fault("invalid", "A repository on SFTP needs a key", "Use --ssh-key."));
  const { user, host, port } = sftpAddress(repository);
  await using files = new AsyncDisposableStack();
  const key = await memoryFile(files, ssh.privateKey);
  const knownHosts = await memoryFile(files, ssh.knownHosts);
  // restic often ends before it has passed on what ssh has said.
  const log = await memoryFile(files, "");
  const settings = [...SETTINGS, `UserKnownHostsFile=${knownHosts}`].map((each) => `-o ${each}`);
  // Without the signal, ssh would outlive restic for as long as the server's SFTP hangs.
  const command = `setpriv --pdeathsig KILL ssh -F /dev/null -E ${log} -i ${key} ${settings.join(" ")} -p ${port} -l ${user} -s -- ${host} sftp`;
  try {
    return await run([`--option=sftp.command=${command}`]);
  } catch (error) {
    const said = await readFile(log, "utf8");
    for (const [pattern, code, hint] of CAUSES) {
      const reason = pattern.exec(said)?.[0].replace(/\.$/u, "");
      if (reason === undefined) continue;
      throw new OrchError(fault(code, `Repository ${repository}: ${plain(reason)}`, hint), error);
    }
    throw error;
  }
}

/**
 * Returns a path for ssh, which reads keys only from files. The file is in memory and has lost its
 * name before it is written, so not even a crash leaves a key behind.
 */
async function memoryFile(files: AsyncDisposableStack, text: string): Promise<string> {
  const name = `/dev/shm/orch-${randomUUID()}`;
  const file = files.use(await open(name, "wx", 0o600));
  await unlink(name);
  await file.writeFile(text);
  return `/proc/${await readlink("/proc/self")}/fd/${file.fd}`;
}
