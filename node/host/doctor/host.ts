import { constants, existsSync } from "node:fs";
import { open, readFile, stat, statfs } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { messageOf } from "../../../lib/errors.ts";
import type { EnginePresence } from "../../../runtime/docker/presence.ts";
import { launcherFile } from "../../../runtime/installation.ts";
import type { Finding } from "../../../contract/doctor.ts";
import { diskPressure } from "../../machine/disk-pressure.ts";
import { run } from "../../features/overlay/command.ts";
import { isRoot } from "../../machine/settings/flags.ts";
import { hasSystemd, isUnderAnyUnit, unitOf } from "../systemd/systemd.ts";
import { ROOT_DATA_DIR } from "../systemd/unit.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { shellLine } from "../../../lib/shell.ts";
import { note, problem, type Subject } from "./finding.ts";

/* Checks the disks, the date, and what starts at boot. */

/** Linux's O_TMPFILE opens a file without a name, which not even a killed process leaves behind. */
const NAMELESS_FILE = 0o20_000_000 | constants.O_DIRECTORY | constants.O_WRONLY;
const TMPFS = 0x01_02_19_94;
const DAY_MS = 86_400_000;

/** The command `orch node WORDS` for this machine's node. */
export function nodeCommand(words: string, { dataDir }: NodeSettings): string {
  const folder = resolve(dataDir);
  return `orch node ${words}${folder === ROOT_DATA_DIR ? "" : ` --data-dir ${shellLine([folder])}`}`;
}

/** On Rocky and Alma, the path of sudo lacks /usr/local/bin. */
export function doctorAsRoot(): string {
  return shellLine(["sudo", existsSync("/usr/bin/orch") ? "orch" : launcherFile(), "doctor"]);
}

export async function checkPressure(path: string = "/proc/pressure/memory"): Promise<Finding[]> {
  if (await readFile(path).catch(() => null)) return [];
  const message =
    "The kernel has no pressure figures, so a lack of memory or a stalling disk may be missed";
  return [note("kernel", message, null, "Add psi=1 to the kernel's command line, and reboot.")];
}

export async function checkDataDisk({ settings }: Subject): Promise<Finding[]> {
  let folder = resolve(settings.dataDir);
  while (!existsSync(folder)) folder = dirname(folder);
  const full = await checkRoom("data", folder, settings);
  if (full.length > 0) return full;
  const failure = await tryWriting(folder).then(() => null, messageOf);
  if (failure !== null && !/^(?:ENOTSUP|EOPNOTSUPP|EISDIR)/.test(failure)) {
    const remount = `mount -o remount,rw "$(findmnt -no TARGET -T ${shellLine([folder])})"`;
    const hint = "`dmesg` shows the errors of a disk. --data-dir chooses another folder.";
    const fix = failure.startsWith("EROFS") ? remount : null;
    return [problem("disk", `The data folder cannot be written: ${failure}`, fix, hint)];
  }
  if (settings.ephemeral || (await statfs(folder)).type !== TMPFS) return [];
  const hint = "Choose a folder on a disk with --data-dir.";
  return [note("disk", `${folder} is in memory, so a reboot deletes the node`, null, hint)];
}

async function tryWriting(folder: string): Promise<void> {
  await using file = await open(folder, NAMELESS_FILE, 0o600);
  await file.write(Buffer.alloc(4_096));
  await file.datasync();
}

export async function checkEngineDisk(
  { settings }: Subject,
  engine: EnginePresence | null,
): Promise<Finding[]> {
  if (engine?.kind !== "there") return [];
  const { connect } = await import("../../../runtime/docker/client.ts");
  const { DockerStorage } = await import("../../../runtime/docker/images/cleanup.ts");
  const storage = new DockerStorage(connect(engine.address), { folder: settings.dataDir });
  const folders = await storage.folders();
  const findings = await Promise.all(folders.map((each) => checkRoom("engine", each, settings)));
  // The folders are often on one disk, and one command frees them all.
  return findings.flat().slice(0, 1);
}

async function checkRoom(
  disk: "data" | "engine",
  folder: string,
  { minFreeDiskMib }: NodeSettings,
): Promise<Finding[]> {
  const figures = await statfs(folder).catch(() => null);
  if (figures === null) return [];
  const { bsize, blocks, bavail, files, ffree } = figures;
  const disks = [{ disk, bsize, blocks, bavail, files, ffree }];
  const pressure = diskPressure(disks, null, minFreeDiskMib);
  if (pressure === null) return [];
  const isInodes = pressure.lacks === "inodes";
  const free = isInodes ? `${ffree} inodes` : `${Math.floor((bavail * bsize) / 2 ** 20)} MiB`;
  const message = `The disk of ${folder} has only ${free} free, so new tasks avoid the node`;
  const top = `"$(findmnt -no TARGET -T ${shellLine([folder])})"`;
  const largest = `du -xh${isInodes ? " --inodes" : ""} -d 3 ${top} | sort -h | tail`;
  if (disk === "data")
    return [
      problem("disk", message, largest, "This lists the largest folders. Delete what can go."),
    ];
  const fix = "docker image prune --force && docker builder prune --force";
  return [problem("disk", message, fix, "`docker system df` shows what else takes room.")];
}

/** Whether a time service has set the clock. Null if the machine does not say. */
export async function isClockSynchronized(): Promise<boolean | null> {
  if (!hasSystemd()) return null;
  const words = ["show", "--property=NTPSynchronized", "--value"];
  const answer = await run("timedatectl", words).catch(() => "");
  return answer === "" ? null : answer.trim() === "yes";
}

export async function checkClock(isSynchronized: boolean | null): Promise<Finding[]> {
  if (isSynchronized === true) return [];
  const fix = hasSystemd() ? "timedatectl set-ntp true" : null;
  const hint = "The machine needs a time service, such as chrony, that reaches its servers.";
  if (Date.now() < (await stat(launcherFile())).mtimeMs - DAY_MS) {
    const message = `The date, ${new Date().toISOString()}, is earlier than that of orch's files`;
    return [problem("clock", message, fix, hint)];
  }
  return isSynchronized === null ? [] : [note("clock", "The clock is not synchronized", fix, hint)];
}

export async function checkBoot(
  { settings, node, overlay }: Subject,
  engine: EnginePresence | null,
): Promise<Finding[]> {
  if (settings.ephemeral) return [];
  if (!hasSystemd()) {
    const hint = `Let the init system run \`${nodeCommand("start", settings)}\`.`;
    return [note("boot", "Without systemd, orch cannot start a node at boot", null, hint)];
  }
  const findings: Finding[] = [];
  if (node !== "none") {
    const unit = await unitOf(settings.dataDir);
    const hasOtherUnit = unit === null && overlay !== null && isUnderAnyUnit();
    const fix = nodeCommand("start --service", settings);
    if (unit?.isEnabled !== true && !hasOtherUnit)
      findings.push((isRoot() ? problem : note)("boot", "The node does not start at boot", fix));
  }
  if (engine !== null) {
    const words = ["show", "--property=UnitFileState", "docker.service", "docker.socket"];
    const states = await run("systemctl", words).catch(() => "");
    if (/=disabled$/m.test(states) && !/=enabled$/m.test(states))
      findings.push(problem("boot", "Docker does not start at boot", "systemctl enable docker"));
  }
  return findings;
}
