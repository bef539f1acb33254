import { mkdir, rm, writeFile } from "node:fs/promises";
import { hostname } from "node:os";
import type { ProgramView } from "../../../contract/programs.ts";
import { type Fault, fault } from "../../../lib/errors.ts";
import { plain } from "../../../lib/plain.ts";
import { installScript } from "../../../runtime/install-script.ts";
import { type Family, familyOf, howToGet, type Program } from "../../../lib/programs.ts";
import { hasProgram } from "../../features/overlay/command.ts";
import { whyTooOld } from "../../features/programs/versions.ts";
import { isRoot } from "../../machine/settings/flags.ts";
import { run } from "../systemd/programs.ts";
import { hasSystemd, textOf } from "../systemd/systemd.ts";

/*
 * Installs a program on this machine. The package manager runs in a unit of its own, and the node
 * remembers nothing about it, so the node may restart at any time.
 */

const FOLDER = "/run/orch-install";
const LIMIT_S = 1_800;
const LAST_LINES = 8;
const LINE_CHARACTERS = 300;

interface Machine {
  readonly family: Family | null;
  readonly isRoot: boolean;
  readonly hasSystemd: boolean;
}

/** Why a node on this machine cannot install the program. Null if it can. */
export function obstacleOf(program: Program, machine: Machine): Fault | null {
  const how = howToGet(program, machine.family);
  const refusal = (reason: string): Fault =>
    fault("conflict", `The node cannot install ${program}, because ${reason}`, how);
  if (machine.family === null) return refusal("orch does not know its distribution");
  if (!machine.isRoot) return refusal("it does not run as root");
  return machine.hasSystemd ? null : refusal("its machine does not run systemd");
}

export async function programState(program: Program): Promise<ProgramView> {
  // The program appears before its package is complete, so the unit is asked first.
  const isRunning = hasSystemd() && (await isActive(unitOf(program)));
  const log = isRoot() ? textOf(logOf(program)) : null;
  const output = shownLines(log ?? "");
  if (isRunning) return { state: "installing", output, obstacle: null };
  if (hasProgram(program))
    return { state: "installed", output, obstacle: await whyTooOld(program) };
  const machine = thisMachine();
  if (log === null) return { state: "missing", output, obstacle: obstacleOf(program, machine) };
  const message = `The installation of ${program} on ${hostname()} has failed: ${output.at(-1) ?? "no output"}`;
  return {
    state: "failed",
    output,
    obstacle: fault("conflict", message, howToGet(program, machine.family)),
  };
}

/** The script masks the package's unit on purpose, so the complaints about that mean nothing. */
export function shownLines(log: string): readonly string[] {
  return (log.match(/[^\r\n]+/g) ?? [])
    .filter((line) => !/\bis masked\b|deb-systemd-helper: error: systemctl preset/.test(line))
    .slice(-LAST_LINES)
    .map((line) => plain(line.slice(0, LINE_CHARACTERS)));
}

let turn: Promise<unknown> = Promise.resolve();

/** Does nothing if the program is there, on its way, or out of reach. */
export function beginInstallation(program: Program): Promise<void> {
  const begun = turn.then(() => beginAlone(program));
  turn = begun.catch(() => undefined);
  return begun;
}

async function beginAlone(program: Program): Promise<void> {
  const { state, obstacle } = await programState(program);
  const { family } = thisMachine();
  const mayBegin = state === "failed" || (state === "missing" && obstacle === null);
  if (!mayBegin || family === null) return;
  // A file, because systemd would replace the variables in an argument.
  const script = `${FOLDER}/${program}.sh`;
  await mkdir(FOLDER, { recursive: true, mode: 0o700 });
  const log = logOf(program);
  await writeFile(script, `exec >${log} 2>&1\n${installScript(program, family)}\nrm ${log}\n`);
  await rm(log, { force: true });
  await run(
    "systemd-run",
    "--collect",
    `--unit=${unitOf(program)}`,
    `--property=RuntimeMaxSec=${LIMIT_S}`,
    "/bin/sh",
    script,
  );
}

async function isActive(unit: string): Promise<boolean> {
  const state = await run("systemctl", "show", "--property=ActiveState", "--value", unit);
  return state !== "inactive" && state !== "failed";
}

function thisMachine(): Machine {
  const family = familyOf(textOf("/etc/os-release") ?? "");
  return { family, isRoot: isRoot(), hasSystemd: hasSystemd() };
}

function unitOf(program: Program): string {
  return `orch-install-${program}.service`;
}

function logOf(program: Program): string {
  return `${FOLDER}/${program}.log`;
}
