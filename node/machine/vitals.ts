import { readFileSync } from "node:fs";
import { orNull } from "../../lib/errors.ts";
import type { MachineSample, Segments } from "../core/vitals/machine-meter.ts";
import type { DiskProbe } from "./disk-probe.ts";

/* Reads what the kernel counts about a machine that works badly. */

/** The figures that change slowly are read for one in so many samples. */
const SLOW_EVERY = 5;
const SCARCE_SHARE = 0.1;

/** Returns a function that takes a sample. `read` returns an empty text for a missing file. */
export function vitalsMeter(
  disks: Pick<DiskProbe, "flushMs" | "isReadOnly">,
  read: (path: string) => string = (path) => orNull(() => readFileSync(path, "latin1")) ?? "",
): () => Omit<MachineSample, "links"> {
  let [cpuMs, tcp, times] = [ownCpuMs(), segmentsIn(read("/proc/net/snmp")), timesIn("")];
  let [samples, slow] = [0, { stealPercent: 0, memoryPressurePercent: 0 }];
  return () => {
    const before = { cpuMs, tcp, times };
    [cpuMs, tcp] = [ownCpuMs(), segmentsIn(read("/proc/net/snmp"))];
    if (samples++ % SLOW_EVERY === 0) {
      times = timesIn(read("/proc/stat"));
      const stolen = Math.max(0, times.steal - before.times.steal);
      slow = {
        stealPercent: Math.min(100, (100 * stolen) / Math.max(1, times.all - before.times.all)),
        memoryPressurePercent: memoryPressure(read),
      };
    }
    const segments = segmentsBetween(before.tcp, tcp);
    const { flushMs, isReadOnly } = disks;
    return { ownCpuMs: cpuMs - before.cpuMs, ...slow, flushMs, isReadOnly, segments };
  };
}

function ownCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

function segmentsIn(snmp: string): Segments {
  const [, sent = 0, resent = 0] = /^Tcp: (?:-?\d+ ){10}(\d+) (\d+)/m.exec(snmp) ?? [];
  return { sent: Number(sent), resent: Number(resent) };
}

export function segmentsBetween(before: Segments, now: Segments): Segments {
  return {
    sent: Math.max(0, now.sent - before.sent),
    resent: Math.max(0, now.resent - before.resent),
  };
}

/** Reads the output of `ss -HOtni`, by the remote `host port`. */
export function segmentsByRemote(listing: string): ReadonlyMap<string, Segments> {
  return new Map(
    listing.split("\n").map((line) => {
      const [, host = "", port = ""] =
        /^(?:\S+ +){3}\[?(?:::ffff:)?(\S+?)\]?:(\d+) /.exec(line) ?? [];
      const figure = (name: string): number =>
        Number(new RegExp(` ${name}:(?:\\d+/)?(\\d+)`).exec(line)?.[1] ?? 0);
      // A segment that arrives twice was late, and not lost.
      const resent = figure("retrans") - figure("dsack_dups");
      return [`${host} ${port}`, { sent: figure("data_segs_out"), resent }];
    }),
  );
}

/** The stolen time is the eighth figure. The later ones are parts of the first two. */
function timesIn(stat: string): { readonly all: number; readonly steal: number } {
  const times = /^cpu +(.*)/.exec(stat)?.[1]?.split(" ").slice(0, 8).map(Number) ?? [];
  return { all: times.reduce((sum, each) => sum + each, 0), steal: times[7] ?? 0 };
}

/** The kernel also counts a container that waits at its own limit, while much memory is free. */
function memoryPressure(read: (path: string) => string): number {
  const percent = Number(/^full avg10=(\S+)/m.exec(read("/proc/pressure/memory"))?.[1] ?? 0);
  if (percent < 1) return 0;
  const [, total, free] =
    /^MemTotal: +(\d+)[^]*^MemAvailable: +(\d+)/m.exec(read("/proc/meminfo")) ?? [];
  return Number(free) < SCARCE_SHARE * Number(total) ? percent : 0;
}
