import { accessSync, constants, statSync } from "node:fs";
import { delimiter, isAbsolute, resolve } from "node:path";
import { fileKind } from "../../io/files.ts";
import { type Fault, fault, OrchError } from "../../lib/errors.ts";
import type { ContainerSpec } from "../engine.ts";
import type { StoredTask } from "./files.ts";

export const DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/** Returns why the process driver can never run this task, or null if it can. */
export function refusalOf(spec: ContainerSpec): Fault | null {
  const refuse = (what: string, hint: string): Fault =>
    fault("engine-refused", `${spec.slot}: the process driver ${what}`, hint, { task: spec.task });
  if (!/^[\w-]+$/u.test(spec.task))
    return refuse(`cannot run a task with the id "${spec.task}"`, "This is a bug in orch.");
  if (spec.image !== null) {
    return refuse(
      `cannot run the image ${spec.image}`,
      "Use the docker driver, or remove the image from the service.",
    );
  }
  if (spec.volumes.length > 0) {
    return refuse(
      "cannot mount volumes",
      "Use the docker driver, or let the command use the path on the node directly.",
    );
  }
  if (argvOf(spec).length === 0)
    return refuse("needs a command", "Add the program to run as `command` of the service.");
  const odd = Object.keys(spec.environment).find((name) => !/^[a-zA-Z_]\w*$/u.test(name));
  if (odd !== undefined) {
    return refuse(
      `cannot set the environment variable "${odd}"`,
      "Use only letters, digits and underscores in its name.",
    );
  }
  return null;
}

export function argvOf(spec: ContainerSpec): string[] {
  return [...(spec.entrypoint ?? []), ...(spec.command ?? [])];
}

/** Returns the working directory and the variables of a task. Its health checks have the same. */
export function surroundingsOf(
  spec: StoredTask,
  folder: string,
): { cwd: string; environment: Record<string, string> & { PATH: string } } {
  const { PATH: path = DEFAULT_PATH, HOME: home = "/" } = process.env;
  const environment = { PATH: path, HOME: spec.account?.home ?? home, ...spec.environment };
  return { cwd: resolve(folder, spec.workingDir ?? "work"), environment };
}

/**
 * Finds the program and working directory of a task. Throws OrchError `engine-refused` if one of
 * them does not exist.
 */
export function launchOf(
  spec: StoredTask,
  folder: string,
): { argv: string[]; cwd: string; environment: Record<string, string> } {
  const { cwd, environment } = surroundingsOf(spec, folder);
  if (fileKind(cwd) !== "folder") {
    throw new OrchError(
      fault(
        "engine-refused",
        `${spec.slot}: the working directory ${cwd} does not exist on this node`,
        "Create it, or choose another one in `working_dir`.",
      ),
    );
  }
  if (spec.account !== null && findSetpriv() === null) {
    const message = `${spec.slot}: this node cannot change the user, because it lacks setpriv`;
    throw new OrchError(fault("engine-refused", message, "Install util-linux on the node."));
  }
  const [name = "", ...rest] = spec.argv;
  const program = findProgram(name, cwd, environment.PATH);
  if (program === null) {
    throw new OrchError(
      fault(
        "engine-refused",
        `${spec.slot}: the program "${name}" was not found on this node, or is not executable`,
        "Install it on the node, or use its full path in `command`.",
        { command: name },
      ),
    );
  }
  return { ...asUser(spec, [program, ...rest], environment), cwd };
}

/**
 * Returns a command that runs `argv` with `environment` as the user of the task. Only the command
 * changes its user, because the shell before it must still join control groups and write to the
 * task's folder.
 *
 * Until then the variables have other names. Otherwise PATH or LD_LIBRARY_PATH could make root run
 * the user's code. They are not arguments, because everybody can read those.
 */
export function asUser(
  { account }: StoredTask,
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): { argv: string[]; environment: Record<string, string> } {
  if (account === null) return { argv: [...argv], environment };
  const outer: Record<string, string> = { PATH: DEFAULT_PATH };
  let script = "";
  for (const [i, [name, value]] of Object.entries(environment).entries()) {
    if (/^[A-Za-z_]\w*$/u.test(name)) {
      outer[`orch_${i}`] = `${name}=${value}`;
      script += `command export "$orch_${i}"; unset orch_${i}; `;
    } else {
      // A shell cannot set such a name, and the loader knows none.
      outer[name] = value;
    }
  }
  const setpriv = [
    findSetpriv() ?? "/usr/bin/setpriv",
    `--reuid=${account.uid}`,
    `--regid=${account.gid}`,
    account.hasGroups ? "--init-groups" : "--clear-groups",
  ];
  const shell = ["/bin/sh", "-c", `${script}exec "$@"`, "orch-user"];
  return { argv: [...setpriv, "--", ...shell, ...argv], environment: outer };
}

/** Ignores the task's own PATH, because `setpriv` runs as root. */
function findSetpriv(): string | null {
  return findProgram("setpriv", "/", DEFAULT_PATH);
}

/**
 * Finds the program's absolute path as a shell would, but without the shell's built-in commands.
 */
function findProgram(name: string, cwd: string, path: string): string | null {
  const places = name.includes("/") || isAbsolute(name) ? [cwd] : path.split(delimiter);
  const paths = places.map((place) => resolve(cwd, place, name));
  return paths.find((candidate) => isProgram(candidate)) ?? null;
}

function isProgram(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}
