import { mkdtempDisposable, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { runProgram } from "../../../io/programs.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { plain } from "../../../lib/plain.ts";
import { shellLine } from "../../../lib/shell.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";

/* Runs git with the credentials of one repository, and with none of this machine. */

/** The content of a repository's secret. */
export const credentialsSchema = z.object({
  key: z.object({ private: z.string(), public: z.string() }).nullable(),
  login: z.object({ origin: z.string(), user: z.string(), token: z.string() }).nullable(),
  hookSecret: z.string(),
});
export interface Credentials extends DataOf<typeof credentialsSchema> {}

export const accessSchema = credentialsSchema
  .omit({ hookSecret: true })
  .extend({ url: z.string(), hostKeys: z.string() });
export interface Access extends DataOf<typeof accessSchema> {}

/** Credentials never reach a disk. */
export const MEMORY_FOLDER = "/dev/shm";
const HELPER = '!f() { printf "username=%s\\npassword=%s\\n" "$GIT_USER" "$GIT_TOKEN"; }; f';
const MAX_COMPLAINT = 500;

/** Returns the output. Throws OrchError `unreachable` with git's own words. */
export type Git = (words: readonly string[], cwd?: string) => Promise<string>;

/** `hostKeys` has the host's key after the first contact. Any other key is refused from then on. */
export async function withGit<Result>(
  access: Access,
  signal: AbortSignal,
  work: (git: Git, hostKeys: () => Promise<string>) => Promise<Result>,
): Promise<Result> {
  await using folder = await mkdtempDisposable(join(MEMORY_FOLDER, "orch-git-"));
  const [key, hosts] = [join(folder.path, "key"), join(folder.path, "hosts")];
  await writeFile(key, access.key?.private ?? "", { mode: 0o600 });
  await writeFile(hosts, access.hostKeys);
  const env = environmentOf(access, folder.path, key, hosts);
  const git: Git = async (words, cwd = folder.path) => {
    // The modes of the files end up in images, so they must not depend on the node's umask.
    const command = ["-c", 'umask 022; exec nice git "$@"', "sh", ...words];
    const { stdout, stderr, end } = await runProgram("sh", command, {
      cwd,
      env,
      signal,
      isTied: true,
    });
    if (end === 0) return stdout;
    const said = signal.aborted ? "the host has not answered in time" : complaintIn(stderr);
    throw new OrchError(
      fault("unreachable", `The command \`git ${words[0]}\` has failed: ${said}`, ""),
    );
  };
  return await work(git, () => readFile(hosts, "utf8"));
}

function environmentOf(
  access: Access,
  home: string,
  key: string,
  hosts: string,
): NodeJS.ProcessEnv {
  const ssh = {
    BatchMode: "yes",
    IdentitiesOnly: "yes",
    IdentityFile: key,
    UserKnownHostsFile: hosts,
    GlobalKnownHostsFile: "/dev/null",
    StrictHostKeyChecking: access.hostKeys === "" ? "accept-new" : "yes",
    UpdateHostKeys: "no",
    ConnectTimeout: "10",
    ServerAliveInterval: "10",
    LogLevel: "ERROR",
  };
  const options = Object.entries(ssh).map(([name, value]) => `-o${name}=${value}`);
  const settings = [
    ["http.lowSpeedLimit", "1"],
    ["http.lowSpeedTime", "60"],
    ["gc.autoDetach", "false"],
    // A submodule on another host must not get the token.
    ...(access.login ? [[`credential.${access.login.origin}.helper`, HELPER]] : []),
  ].flatMap(([name, value], at) => [
    [`GIT_CONFIG_KEY_${at}`, name],
    [`GIT_CONFIG_VALUE_${at}`, value],
  ]);
  return {
    ...machineEnvironment(),
    ...Object.fromEntries(settings),
    GIT_CONFIG_COUNT: String(settings.length / 2),
    HOME: home,
    // A submodule must not name a repository on this machine's disk.
    GIT_ALLOW_PROTOCOL: "https:http:ssh:git",
    GIT_TERMINAL_PROMPT: "0",
    GIT_LFS_SKIP_SMUDGE: "1",
    GIT_SSH_VARIANT: "ssh",
    GIT_SSH_COMMAND: shellLine(["ssh", "-F", "/dev/null", ...options]),
    ...(access.login && { GIT_USER: access.login.user, GIT_TOKEN: access.login.token }),
  };
}

/** What a program needs of the node's variables to find other programs, and the network. */
export function machineEnvironment(): NodeJS.ProcessEnv {
  const needed = /^(?:PATH|XDG_RUNTIME_DIR|(?:https?|no)_proxy)$/i;
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => needed.test(name)));
}

function complaintIn(stderr: string): string {
  if (stderr.includes("Host key verification failed"))
    return "the host has another key than at the first contact";
  const lines = stderr.split("\n").filter((line) => /\w/.test(line) && !FILLER.test(line));
  return plain(lines.join(" ").trim()).slice(0, MAX_COMPLAINT).toWellFormed();
}

const FILLER =
  /^(?:Please make sure you have|and the repository exists|fatal: Could not read from)/;

export async function newDeployKey(job: string): Promise<NonNullable<Credentials["key"]>> {
  await using folder = await mkdtempDisposable(join(MEMORY_FOLDER, "orch-git-"));
  const path = join(folder.path, "key");
  const words = ["-q", "-t", "ed25519", "-N", "", "-C", `orch-${job}`, "-f", path];
  const { end, stderr } = await runProgram("ssh-keygen", words);
  if (end !== 0) throw new OrchError(fault("bug", `Cannot make a deploy key: ${stderr}`, ""));
  const [secret, known] = [await readFile(path, "utf8"), await readFile(`${path}.pub`, "utf8")];
  return { private: secret, public: known.trim() };
}
