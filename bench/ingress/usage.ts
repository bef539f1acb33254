import type { Machine } from "../../test/fixtures/machine.ts";

/** Whether each goal is met, by its description. */
export type Goals = Readonly<Record<string, boolean>>;

export interface Usage {
  readonly pid: number;
  readonly cpuMs: number;
  readonly mib: number;
}

/** A shell word for the id of orch's newest HAProxy. */
export const ORCH_HAPROXY = "$(pgrep -nf 'pools[.]cfg -p pid')";

/** A shell word for the id of a process that `Machine.daemon` has started. */
export function daemonPid(name: string): string {
  return `$(cat /run/${name}.daemon)`;
}

/** What a process of a machine has used so far. `pid` is a shell word. */
export async function usageOf(machine: Machine, pid: string): Promise<Usage> {
  const output = await machine.sh(`pid=${pid}; echo $pid
    awk '{ sum += $1 } END { print sum / 1e6 }' OFMT=%.3f /proc/$pid/task/*/schedstat
    awk '/^VmRSS/ { print $2 / 1024 }' /proc/$pid/status`);
  const [id = NaN, cpuMs = NaN, mib = NaN] = output.split("\n").map(Number);
  return { pid: id, cpuMs, mib };
}
