import { existsSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { outputOf } from "../../../io/programs.ts";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { isRoot } from "../../machine/settings/flags.ts";
import { isOwnUnit, pathsOf, UNIT_NAME, UNIT_VARIABLE } from "./unit.ts";

/** The unit that orch or a person wrote. It hides the unit of a package. */
export const LOCAL_UNIT: string = `/etc/systemd/system/${UNIT_NAME}`;
export const PACKAGED_UNIT: string = `/usr/lib/systemd/system/${UNIT_NAME}`;
/** The drop-in that tells the node where its Docker engine is. */
export const ENGINE_DROP_IN: string = `${LOCAL_UNIT}.d/orch-engine.conf`;

/** Whether systemd is the init system of this machine. `sd_booted` makes the same test. */
export function hasSystemd(): boolean {
  return existsSync("/run/systemd/system");
}

/** Whether `unitText`'s unit has started this process. */
export function isUnderOwnUnit(): boolean {
  return process.env[UNIT_VARIABLE] === "true";
}

/** Whether this is the main process of any unit. The shells of a desktop have the variable too. */
export function isUnderAnyUnit(): boolean {
  return isUnderOwnUnit() || (process.env["INVOCATION_ID"] !== undefined && process.ppid === 1);
}

/** Runs `systemctl` for the unit, and waits as long as it takes. Throws OrchError conflict. */
export async function systemctl(verb: string, ...flags: readonly string[]): Promise<string> {
  const words = [verb, ...flags, ...(verb === "daemon-reload" ? [] : [UNIT_NAME])];
  try {
    return await outputOf("systemctl", words);
  } catch (error) {
    const message = messageOf(error).trim().replaceAll("\n", ": ");
    const hint = "`systemctl status orch` and `journalctl -u orch` say more.";
    throw new OrchError(fault("conflict", message, hint), error);
  }
}

export interface UnitState {
  readonly isEnabled: boolean;
  readonly isMasked: boolean;
  /** Whether the unit runs, or waits for its next attempt. */
  readonly isActive: boolean;
  readonly pid: number | null;
}

export async function unitState(): Promise<UnitState> {
  const shown = await systemctl("show", "--property=UnitFileState,ActiveState,MainPID");
  const valueOf = (name: string): string =>
    new RegExp(`^${name}=(.*)$`, "m").exec(shown)?.[1] ?? "";
  return {
    isEnabled: valueOf("UnitFileState") === "enabled",
    isMasked: valueOf("UnitFileState").startsWith("masked"),
    isActive: !["inactive", "failed"].includes(valueOf("ActiveState")),
    pid: Number(valueOf("MainPID")) || null,
  };
}

/** The content of a file; null if it does not exist. */
export function textOf(path: string): string | null {
  return existsSync(path) ? readFileSync(path, "utf8") : null;
}

/** The unit that systemd uses; null if there is none. */
export function currentUnit(): string | null {
  return textOf(LOCAL_UNIT) ?? textOf(PACKAGED_UNIT);
}

/** Call this before the local unit is replaced or removed. */
export function keepHandwritten(): void {
  const unit = textOf(LOCAL_UNIT);
  if (unit === null || isOwnUnit(unit)) return;
  writeFileSync(`${LOCAL_UNIT}.old`, unit, { flush: true });
  process.stderr.write(`A copy of the unit that you wrote is in ${LOCAL_UNIT}.old\n`);
}

export function isSamePath(one: string, other: string): boolean {
  const [a, b] = [one, other].map((path) =>
    existsSync(path) ? realpathSync(path) : resolve(path),
  );
  return a === b;
}

/** The state of the unit, if it is the one of this data folder and this user may control it. */
export async function unitOf(dataDir: string): Promise<UnitState | null> {
  if (!hasSystemd() || !isRoot()) return null;
  const paths = pathsOf(currentUnit() ?? "");
  return paths !== null && isSamePath(paths.dataDir, dataDir) ? unitState() : null;
}

/** Whether `--service` has made the node of this data folder a service of the machine. */
export async function isService(dataDir: string): Promise<boolean> {
  return (await unitOf(dataDir))?.isEnabled === true && isOwnUnit(currentUnit() ?? "");
}
