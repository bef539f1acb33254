import { shellWord } from "../../lib/shell.ts";
import { fault, type Fault, type OrchError } from "../../lib/errors.ts";
import { usageError } from "../errors.ts";

/* How orch names a machine to the user's `ssh`, and what it makes of ssh's failures. */

/** The variables for `ssh`. With `SendEnv`, it would give the token to a worker. */
export function sshEnvironment(): NodeJS.ProcessEnv {
  const { ORCH_TOKEN: _token, ...others } = process.env;
  return others;
}

/** A machine that `ssh` can reach. What is null comes from the user's ssh configuration. */
export interface SshTarget {
  readonly user: string | null;
  /** A name, an alias of the ssh configuration, or an IP address without brackets. */
  readonly host: string;
  readonly port: number | null;
  /** The node's socket or data folder; null for the default. */
  readonly path: string | null;
}

/**
 * No name begins with `-`, which ssh would read as an option. No name has a character that is
 * special to a shell, because ssh puts the names into a ProxyCommand.
 */
const ADDRESS =
  /^(?:(?<user>\w[\w.@+-]*)@)?(?:(?<name>\w[\w.+-]*)|\[(?<ip>[\da-f:.]+(?:%[\w.-]+)?)\])(?::(?<port>\d{1,5}))?(?<path>\/[^\p{Cc},]*)?$/iu;

/** Parses `[ssh://][user@]host[:port][/path]`. Throws OrchError `usage`. */
export function parseSshTarget(text: string): SshTarget {
  const { user, name, ip, port, path } = ADDRESS.exec(text.replace(/^ssh:\/\//, ""))?.groups ?? {};
  const host = name ?? ip;
  const number = port === undefined ? null : Number(port);
  if (host === undefined || (number !== null && (number < 1 || number > 65_535)))
    throw badTarget(text);
  return { user: user ?? null, host, port: number, path: path?.replace(/\/+$/, "") || null };
}

function badTarget(text: string): OrchError {
  return usageError(
    `Invalid ssh address "${text}"`,
    "Use an address such as ssh://root@node, ssh://node:2222 or ssh://root@[2001:db8::1]. Put all other settings into your ssh configuration.",
  );
}

/** The address as it stands after `--host` and in a context. */
export function sshUrl({ user, host, port, path }: SshTarget): string {
  const name = host.includes(":") ? `[${host}]` : host;
  return `ssh://${user === null ? "" : `${user}@`}${name}${port === null ? "" : `:${port}`}${path ?? ""}`;
}

/** The command with which the user logs in by hand, for hints. */
export function loginCommand({ user, host, port }: SshTarget): string {
  return `ssh ${port === null ? "" : `-p ${port} `}${user === null ? "" : `${user}@`}${host}`;
}

const KEEP_ALIVE_S = 3;

/**
 * The arguments with which `ssh` runs `script` in the machine's `sh`, whatever the login shell is.
 * Bytes pass unchanged through stdin and stdout. ssh asks for passwords on the terminal itself. It
 * gives up if the machine does not greet within `connectS`, or is later silent for about `silentS`,
 * also during the login.
 */
export function sshArguments(
  target: SshTarget,
  script: string,
  { connectS, silentS }: { readonly connectS: number; readonly silentS: number },
): string[] {
  const options = [
    `ConnectTimeout=${connectS}`,
    `ServerAliveInterval=${KEEP_ALIVE_S}`,
    `ServerAliveCountMax=${Math.ceil(silentS / KEEP_ALIVE_S)}`,
    // These settings of the user are meant for logins by hand.
    "ClearAllForwardings=yes",
    "RemoteCommand=none",
    "PermitLocalCommand=no",
  ];
  return [
    "-T",
    ...options.flatMap((option) => ["-o", option]),
    ...destinationArguments(target),
    `sh -c ${shellWord(script)}`,
  ];
}

/** The last arguments of `ssh` before its command. */
export function destinationArguments({ user, host, port }: SshTarget): string[] {
  return [
    ...(user === null ? [] : ["-l", user]),
    ...(port === null ? [] : ["-p", String(port)]),
    "--",
    host,
  ];
}

/** How `ssh` ended. */
export interface SshEnd {
  /** The exit code, or the system's code such as `ENOENT` if ssh did not start. Null: a signal. */
  readonly exit: number | string | null;
  readonly stderr: string;
}

/** ssh ends with this code if it fails itself. Every other code is that of the script. */
const SSH_FAILED = 255;

/**
 * The fault if ssh itself failed; null if it ran the script to its end, with whatever exit code.
 * The code is `unauthorized` if one side does not trust the other, and otherwise `unreachable`.
 */
export function sshFault(target: SshTarget, { exit, stderr }: SshEnd): Fault | null {
  if (typeof exit === "number" && exit !== SSH_FAILED) return null;
  const url = sshUrl(target);
  const login = loginCommand(target);
  const details = { host: url, ssh: stderr.slice(-2_000) };
  if (typeof exit === "string") {
    const message = `Cannot start the program ssh for ${url}: ${exit === "ENOENT" ? "it is not installed" : exit}`;
    return fault("unreachable", message, "Install OpenSSH's client, and put it on PATH.", details);
  }
  const refusal = (message: string, hint: string): Fault =>
    fault("unauthorized", message, hint, details);
  if (/HOST IDENTIFICATION HAS CHANGED|REVOKED HOST KEY/.test(stderr)) {
    return refusal(
      `The host key of ${url} has changed, so this may be another machine`,
      `If the machine was installed anew, run \`${login}\`, which says how to remove the old key. Otherwise do not connect.`,
    );
  }
  if (stderr.includes("Host key verification failed")) {
    return refusal(
      `The host key of ${url} is not known`,
      `Run \`${login}\` once, and compare the fingerprint. In a CI job, add the key to ~/.ssh/known_hosts.`,
    );
  }
  if (/Permission denied \(|Too many authentication failures/.test(stderr)) {
    return refusal(
      `The login to ${url} was refused: ${lastLine(stderr)}`,
      `Check the user's name and your key, until \`${login}\` works. \`ssh-copy-id\` installs a key.`,
    );
  }
  const reason = lastLine(stderr) || "ssh ended without a reason";
  const hint = `Check that the machine runs, and that \`${login}\` works.`;
  return fault("unreachable", `No connection to ${url}: ${reason}`, hint, details);
}

/** The last line of a program's complaints that says something. Empty if there is none. */
export function lastLine(stderr: string): string {
  const lines = stderr.split(/[\r\n]+/).map((line) => line.trim());
  // ssh ends with such a line after the real reason, for example that of a jump host.
  const telling = lines.filter(
    (line) => !/^$|^Connection closed by UNKNOWN|^kex_exchange_id|^Disconnected from/.test(line),
  );
  const line = telling.at(-1) ?? lines.findLast((each) => each !== "") ?? "";
  return line
    .replace(/^ssh: /, "")
    .replace(/\.$/, "")
    .slice(0, 300);
}
