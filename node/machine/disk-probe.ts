import { constants, readFileSync } from "node:fs";
import { open, readFile, rmdir, stat } from "node:fs/promises";
import { sum } from "../../lib/collections.ts";
import { orNull } from "../../lib/errors.ts";

/** Linux's O_TMPFILE: a file without a name, so that no crash leaves it behind. */
const NAMELESS: number = 0o20_000_000 | constants.O_DIRECTORY | constants.O_WRONLY;
/** A quiet disk is probed once in this time. After a slow one, each call probes. */
const PROBE_MS = 4_900;
const SLOW_MS = 250;
/** It takes two slow writes among so many, or one that has not ended after HUNG_MS. */
const PROBES_KEPT = 8;
const HUNG_MS = 10_000;
/** If a slow disk does more than this meanwhile, it is only busy. */
const BUSY_KIB_PER_S = 2_000;
/** An operation counts for this much, because a spinning disk is busy with a few small ones. */
const OPERATION_KIB = 40;
/** From this percentage of time in which something waits for a disk, a probe writes. */
const PRESSURE_PERCENT = 5;
const BROKEN = new Set(["EROFS", "EIO"]);

interface Probe {
  readonly beganAtMs: number;
  /** What the disks had done before it. For quiet disks, that is read only once it is slow. */
  kib: Promise<number> | null;
  /** When its present system call began. A busy process delays each call, so they do not add up. */
  callAtMs: number;
  longestMs: number;
  slowMs: number;
}

const SYSTEM = { flushIn, workKibOf, hasPressure, nowMs: (): number => performance.now() };

/** Finds disks that stall or take no writes. It writes nothing to a quiet disk. */
export class DiskProbe {
  folders: readonly string[] = [];
  isReadOnly = false;
  readonly #system: typeof SYSTEM;
  #lastMs: readonly number[] = [];
  #open: Probe | null = null;
  #beganAtMs = -Infinity;

  constructor(system: typeof SYSTEM = SYSTEM) {
    this.#system = system;
  }

  get flushMs(): number {
    const openMs = this.#open?.slowMs ?? 0;
    const [, secondMs = 0] = [...this.#lastMs, openMs].toSorted((a, b) => b - a);
    return openMs >= HUNG_MS ? openMs : secondMs;
  }

  /** Call this each second. It never rejects, but lasts as long as a disk hangs. */
  async probe(): Promise<void> {
    if (this.#open !== null) return this.#time(this.#open);
    const [system, { folders }] = [this.#system, this];
    const wasSlow = Math.max(...this.#lastMs) >= SLOW_MS;
    if (!wasSlow && system.nowMs() - this.#beganAtMs < PROBE_MS) return;
    const mayWrite = wasSlow || system.hasPressure();
    this.#beganAtMs = system.nowMs();
    const kib = mayWrite ? system.workKibOf(folders) : null;
    const beganAtMs = this.#beganAtMs;
    const probe = (this.#open = { beganAtMs, kib, callAtMs: beganAtMs, longestMs: 0, slowMs: 0 });
    const lap = (): void => {
      probe.longestMs = Math.max(probe.longestMs, system.nowMs() - probe.callAtMs);
      probe.callAtMs = system.nowMs();
    };
    let isBroken = false;
    for (const folder of folders)
      await system
        .flushIn(folder, mayWrite, lap)
        .catch(({ code = "" }: NodeJS.ErrnoException) => (isBroken ||= BROKEN.has(code)));
    this.isReadOnly = isBroken;
    await this.#time(probe);
    [this.#lastMs, this.#open] = [[...this.#lastMs, probe.slowMs].slice(-PROBES_KEPT), null];
  }

  async #time(probe: Probe): Promise<void> {
    const nowMs = this.#system.nowMs();
    const [tookMs, callMs] = [
      nowMs - probe.beganAtMs,
      Math.max(probe.longestMs, nowMs - probe.callAtMs),
    ];
    if (callMs < SLOW_MS) return;
    if (probe.kib === null) {
      [probe.kib, probe.slowMs] = [this.#system.workKibOf(this.folders), SLOW_MS];
      return;
    }
    const doneKib = (await this.#system.workKibOf(this.folders)) - (await probe.kib);
    // A disk catches up after a stall. That work does not excuse the time in which it was idle.
    if (1_000 * doneKib < BUSY_KIB_PER_S * tookMs) probe.slowMs = callMs;
  }
}

function hasPressure(): boolean {
  const text = orNull(() => readFileSync("/proc/pressure/io", "latin1")) ?? "";
  return Number(/^some avg10=(\S+)/.exec(text)?.[1]) >= PRESSURE_PERCENT;
}

/** Calls `lap` after each system call. */
async function flushIn(folder: string, mayWrite: boolean, lap: () => void): Promise<void> {
  // The kernel asks for write access before it looks for the name, so this finds a file system
  // that is frozen or read-only.
  await rmdir(`${folder}/.orch-probe`).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "ENOENT") throw error;
  });
  lap();
  // After an error, ext4 may refuse writes without being read-only. Then it also refuses a sync.
  await using file = await open(folder, mayWrite ? NAMELESS : "r", 0o600);
  lap();
  if (mayWrite) await file.write("\n");
  lap();
  await file.sync();
  lap();
}

function read(path: string): Promise<string> {
  return readFile(path, "latin1").catch(() => "");
}

/** What the disks of these folders have done since the boot. */
async function workKibOf(folders: readonly string[]): Promise<number> {
  const found = await Promise.all(folders.map((folder) => stat(folder).catch(() => null)));
  const devices = new Set(found.flatMap((each) => each?.dev ?? []));
  return sum(await Promise.all(Array.from(devices, workKibOfDevice)));
}

async function workKibOfDevice(device: number): Promise<number> {
  const name = `${(device >> 8) & 0xfff}:${(device & 0xff) | ((device >>> 12) & 0xfff00)}`;
  const figures = (await read(`/sys/dev/block/${name}/stat`)).trim().split(/\s+/).map(Number);
  const [reads = 0, , readSectors = 0, , writes = 0, , writtenSectors] = figures;
  if (writtenSectors !== undefined)
    return (readSectors + writtenSectors) / 2 + OPERATION_KIB * (reads + writes);
  // btrfs and ZFS have no single device, so all disks of the machine count.
  const [, into = 0, out = 0] =
    /^pgpgin (\d+)\npgpgout (\d+)$/m.exec(await read("/proc/vmstat")) ?? [];
  return Number(into) + Number(out);
}
