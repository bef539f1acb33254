import type { Machine } from "../../test/fixtures/machine.ts";

/* Reads what all processes of a machine use. The work of the kernel's threads is left out. */

const TICKS_PER_SECOND = 100;

/** Prints the bytes sent, and a line for each process. Its ended children count as its own work. */
const SCRIPT = String.raw`
  cat /sys/class/net/eth0/statistics/tx_bytes
  cd /proc
  for pid in [0-9]*; do
    [ $pid != $$ ] && [ $pid != $PPID ] || continue
    { name=$(tr '\0' '\n' <$pid/cmdline | grep -m 1 -o '[a-z]*[.]mjs$' || cat $pid/comm) &&
      ticks=$(sed 's/.*) //' $pid/stat | awk '{ print $12 + $13 + $14 + $15 }') &&
      kib=$(awk '/^Pss:/ { print $2 }' $pid/smaps_rollup) &&
      bytes=$(awk '/^write_bytes:/ { print $2 }' $pid/io) &&
      wakes=$(awk '/^voluntary_ctxt/ { print $2 }' $pid/status) &&
      echo $ticks $kib $bytes $wakes $name
    } 2>/dev/null || true
  done`;

interface Use {
  readonly name: string;
  readonly ticks: number;
  readonly pssKib: number;
  readonly writtenBytes: number;
  /** How often its main thread has gone to sleep. */
  readonly wakes: number;
}

export interface Reading {
  readonly atMs: number;
  readonly sentBytes: number;
  readonly uses: readonly Use[];
}

interface Share {
  readonly cpuPercent: number;
  readonly pssMib: number;
}

/** The mean of some machines. */
export interface Cost extends Share {
  readonly sentKbPerS: number;
  readonly writtenKbPerS: number;
  readonly programs: readonly (Share & { readonly name: string })[];
}

export async function readMeter(machine: Machine): Promise<Reading> {
  const atMs = performance.now();
  const [sent, ...lines] = (await machine.sh(SCRIPT)).split("\n");
  const uses = lines.flatMap((line) => {
    const [, ticks, kib, bytes, wakes, name] = /^(\d+) (\d+) (\d+) (\d+) (.+)$/.exec(line) ?? [];
    if (name === undefined) return [];
    const counts = { ticks: Number(ticks), wakes: Number(wakes) };
    return { name, ...counts, pssKib: Number(kib), writtenBytes: Number(bytes) };
  });
  return { atMs, sentBytes: Number(sent), uses };
}

export function costBetween(before: readonly Reading[], after: readonly Reading[]): Cost {
  const growth = (figure: (reading: Reading) => number): number =>
    sum(after, figure) - sum(before, figure);
  const seconds = growth(({ atMs }) => atMs) / 1_000;
  const names = new Set(after.flatMap(({ uses }) => uses.map(({ name }) => name)));
  const programs = [...names].map((name) => {
    const total = (key: "ticks" | "pssKib") => (reading: Reading) =>
      sum(reading.uses, (use) => (use.name === name ? use[key] : 0));
    const cpuPercent = (100 * growth(total("ticks"))) / TICKS_PER_SECOND / seconds;
    return { name, cpuPercent, pssMib: sum(after, total("pssKib")) / 1_024 / after.length };
  });
  const writtenBytes = growth(({ uses }) => sum(uses, (use) => use.writtenBytes));
  return {
    cpuPercent: sum(programs, (each) => each.cpuPercent),
    pssMib: sum(programs, (each) => each.pssMib),
    sentKbPerS: growth(({ sentBytes }) => sentBytes) / 1_000 / seconds,
    writtenKbPerS: writtenBytes / 1_000 / seconds,
    programs: programs.filter(({ pssMib }) => pssMib >= 1).toSorted((a, b) => b.pssMib - a.pssMib),
  };
}

/** How often the main thread of one machine's node has woken each second. */
export function wakesBetween(before: Reading, after: Reading): number {
  const wakes = ({ uses }: Reading): number =>
    sum(uses, (use) => (use.name === "node.mjs" ? use.wakes : 0));
  return (1_000 * (wakes(after) - wakes(before))) / (after.atMs - before.atMs);
}

function sum<Item>(items: readonly Item[], figure: (item: Item) => number): number {
  return items.reduce((total, item) => total + figure(item), 0);
}
