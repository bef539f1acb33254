import { type ErrorCode, ERRORS, fault, OrchError } from "../../../lib/errors.ts";

export const UNIT_NAME = "orch.service";

/** The data folder of a node that root starts without `--data-dir`. */
export const ROOT_DATA_DIR = "/var/lib/orch";

/** systemd creates this folder for the unit. */
export const CACHE_FOLDER = "/var/cache/orch";

/** The unit sets this variable, so that the node knows who will read its exit code. */
export const UNIT_VARIABLE = "ORCH_UNDER_SYSTEMD";

/** The exit code of a node under the unit that needs a person before it can start. */
const LASTING_EXIT = 78;

/** These errors share the exit code 1 with errors that pass, such as a full disk. */
const LASTING: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "not-initialized",
  "data-damaged",
  "data-newer",
  "data-older",
  "too-old",
]);

/** The exit code with which a node under the unit reports this error. */
export function exitUnderUnit(code: ErrorCode): number {
  return LASTING.has(code) ? LASTING_EXIT : ERRORS[code].exit;
}

export interface UnitPaths {
  /** The absolute path of the command `orch`. */
  readonly launcher: string;
  /** The absolute path of the node's data folder. */
  readonly dataDir: string;
}

/** The systemd unit that runs a node. Throws OrchError usage for a path that systemd refuses. */
export function unitText({ launcher, dataDir }: UnitPaths): string {
  if (/["'\\]/.test(launcher)) {
    const message = `systemd cannot run ${launcher}, because the path has a quote or a backslash`;
    throw new OrchError(fault("usage", message, "Install orch in another folder."));
  }
  // systemd expands variables in the arguments of a command, but not in the program's path.
  const argument = quoted(dataDir).replaceAll("$", () => "$$");
  return `# To change this unit, run \`systemctl edit orch\`. orch may replace this file.
[Unit]
Description=orch node
Wants=network-online.target
# Only the order: the node runs without Docker, and outlives a restart of Docker.
After=network-online.target docker.service
RequiresMountsFor=${quoted(dataDir)}
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart=${quoted(launcher)} node start --data-dir ${argument}
# This sets HOME, where the node finds the logins of \`docker login\`.
User=root
CacheDirectory=orch
Environment=NODE_COMPILE_CACHE=%C/orch ${UNIT_VARIABLE}=true
Restart=on-failure
RestartSec=2
# On this signal the node tells the cluster that it will be back, so no task is replaced.
RestartKillSignal=SIGUSR2
# A wrong setting, a node that is no longer a member, and a data folder that cannot be used.
RestartPreventExitStatus=${ERRORS.usage.exit} ${ERRORS.removed.exit} ${LASTING_EXIT}
# Tasks without an image and the node's helper processes share this control group. They outlive
# the node, and their lack of memory or their number of threads must not stop it.
KillMode=process
OOMPolicy=continue
TasksMax=infinity
# Outside system.slice, the node keeps its share however many containers are busy.
Slice=-.slice
CPUWeight=100
MemoryLow=256M

[Install]
WantedBy=multi-user.target
`;
}

/** A drop-in that adds variables to the unit. */
export function environmentText(variables: Readonly<Record<string, string>>): string {
  const lines = Object.entries(variables).map(
    ([name, value]) => `Environment=${quoted(`${name}=${value}`)}\n`,
  );
  return `# \`orch node start --service\` replaces this file.\n[Service]\n${lines.join("")}`;
}

/** Reads what `environmentText` has written. */
export function variablesOf(text: string): Readonly<Record<string, string>> {
  const words = (text.match(/(?<=^Environment=).*/gm) ?? []).map(unquoted);
  return Object.fromEntries(words.map((word) => word.split(/=(.*)/s, 2)));
}

/** Reads the paths of a unit, also of one that a person wrote. Null if it does not run a node. */
export function pathsOf(text: string): UnitPaths | null {
  const line = [...text.matchAll(/^ExecStart=(.*)$/gm)].at(-1)?.[1] ?? "";
  const [launcher = "", ...rest] = (line.match(/"(?:\\.|[^"\\])*"|\S+/g) ?? []).map(unquoted);
  const words = rest.flatMap((word) => word.replaceAll("$$", "$").split(/(?<=^--data-dir)=/));
  if (words[0] !== "node" || words[1] !== "start") return null;
  const at = words.lastIndexOf("--data-dir");
  return { launcher, dataDir: at < 0 ? ROOT_DATA_DIR : (words[at + 1] ?? "") };
}

/** Whether `unitText` of any version wrote this unit. */
export function isOwnUnit(text: string): boolean {
  return text.includes(`${UNIT_VARIABLE}=true`);
}

/** Writes a text as one word of a unit file. */
function quoted(text: string): string {
  if (/\p{Cc}/u.test(text)) {
    const message = `A systemd unit cannot hold ${JSON.stringify(text)}`;
    throw new OrchError(fault("usage", message, "Use a value without control characters."));
  }
  if (/^[\w/.:=-]+$/.test(text)) return text;
  return `"${text.replaceAll(/["\\]/g, "\\$&").replaceAll("%", "%%")}"`;
}

function unquoted(word: string): string {
  const inner = word.replace(/^"(.*)"$/s, "$1");
  return inner.replaceAll(/\\(.)/g, "$1").replaceAll("%%", "%");
}
