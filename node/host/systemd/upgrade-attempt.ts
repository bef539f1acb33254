import { lstatSync } from "node:fs";
import { rm } from "node:fs/promises";
import { dirname } from "node:path";
import { z } from "zod";
import { faultSchema } from "../../../contract/common.ts";
import { readJsonFile, replaceFile, syncFolder } from "../../../io/files.ts";
import { BUNDLE_FOLDER } from "../../../runtime/installation.ts";
import { run, runScript } from "./programs.ts";

/*
 * What an attempt to upgrade keeps on the machine. The node begins it, and the installer, which has
 * a unit of its own, carries it out (decision 0085). It lasts as long as that unit's file exists.
 */

/** Only root can read it. It is outside the data folder, which may forbid programs. */
export const UPGRADE_FOLDER = "/var/lib/orch-upgrade";
/** The files of one attempt. */
export const FILES: string = `${UPGRADE_FOLDER}/files`;
export const NEW_PACKAGE: string = `${FILES}/new`;
/** A copy of the installation that ran before. The installer runs from here. */
export const OLD_COPY: string = `${FILES}/old`;
const RECORD = `${UPGRADE_FOLDER}/attempt.json`;

export const INSTALLER = "orch-upgrade.service";
const INSTALLER_FILE = `/etc/systemd/system/${INSTALLER}`;

/** The unit is enabled, because one of `systemd-run` would not survive a reboot. */
export const INSTALLER_UNIT: string = `# \`orch cluster upgrade\` wrote this file, and removes it when this node is done.
[Unit]
Description=orch upgrade of this node
After=network-online.target docker.service
RequiresMountsFor=${UPGRADE_FOLDER} /opt/orch
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart=${OLD_COPY}/libexec/node ${OLD_COPY}/${BUNDLE_FOLDER}/node.mjs install-upgrade
Restart=on-failure
RestartSec=10

[Install]
WantedBy=multi-user.target
`;

/** The old version writes this and the new one reads it, so only add optional fields. */
const attemptSchema = z.object({
  phase: z.enum([
    "ordered",
    "installing",
    "starting",
    "going-back",
    "upgraded",
    "went-back",
    "failed",
  ]),
  kind: z.enum(["deb", "archive"]),
  target: z.string(),
  /** The Debian package, or the folder into which the archive was unpacked. */
  staged: z.string(),
  launcher: z.string(),
  dataDir: z.string(),
  startMs: z.int(),
  fault: faultSchema.nullable(),
});
export type Attempt = Readonly<z.infer<typeof attemptSchema>>;

/** The latest attempt on this machine; null if there was none. */
export function readAttempt(): Attempt | null {
  return readJsonFile(RECORD, attemptSchema);
}

export async function writeAttempt(attempt: Attempt): Promise<void> {
  await replaceFile(RECORD, `${JSON.stringify(attempt)}\n`);
  await syncFolder(UPGRADE_FOLDER);
}

export function isDecided({ phase }: Attempt): boolean {
  return phase === "upgraded" || phase === "went-back" || phase === "failed";
}

/** `systemctl mask` puts a link in the place of the file. */
export function installerState(): "none" | "present" | "masked" {
  const found = lstatSync(INSTALLER_FILE, { throwIfNoEntry: false });
  if (found === undefined) return "none";
  return found.isSymbolicLink() ? "masked" : "present";
}

/** Starts the installer, now and at every boot. Does nothing to one that runs. */
export async function startInstaller(): Promise<void> {
  await replaceFile(INSTALLER_FILE, INSTALLER_UNIT);
  await run("chmod", "644", INSTALLER_FILE);
  await run("systemctl", "daemon-reload");
  await run("systemctl", "enable", INSTALLER);
  await runScript('sync -f "$1"', dirname(INSTALLER_FILE));
  // With --no-block, nobody would learn of a program that systemd cannot run.
  await run("systemctl", "start", INSTALLER);
}

/** Removes the files and the unit of an attempt. Its record stays. */
export async function clearAttempt(): Promise<void> {
  await rm(FILES, { recursive: true, force: true });
  if (installerState() !== "present") return;
  await run("systemctl", "disable", INSTALLER);
  await rm(INSTALLER_FILE, { force: true });
  await run("systemctl", "daemon-reload");
}

/** Like `clearAttempt`, but first ends the installer. The installer itself must not call it. */
export async function dismissInstaller(): Promise<void> {
  // This fails if systemd has not loaded the unit, which then does not run.
  if (installerState() === "present") await run("systemctl", "stop", INSTALLER).catch(() => "");
  await clearAttempt();
}
