import { type ChildProcess, spawn } from "node:child_process";
import { readFileText } from "../../../io/files.ts";
import { PROGRAM_PATH } from "./command.ts";

/**
 * A monitor that ends prints a line too. When the input closes, which it also does if this process
 * is killed, the shell ends its whole process group.
 */
const MONITORS = `
  { nft monitor; echo; } &
  { ip -4 monitor link address route rule netconf; echo; } &
  read -r _; kill 0`;

/** After a change, this many looks pass before the monitors start, because more changes follow. */
const PAUSE_LOOKS = 2;
/** Every so many looks count as a change, in case the kernel has not reported one. */
const TRUSTED_LOOKS = 30;

/**
 * Learns from the kernel whether its interfaces, routes or rules have changed, so that a quiet node
 * need not start a dozen programs to find out. The monitors end at the first change, because
 * `nft monitor` would keep every new element in memory.
 */
export class KernelWatch {
  #monitors: ChildProcess | null = null;
  /** The looks since the monitors have started. Negative before. */
  #looks = -PAUSE_LOOKS;

  /** Call this every few seconds. False: nothing has changed since the call before. */
  mayHaveChanged(): boolean {
    if (hasLegacyIptables()) return true;
    try {
      if (this.#looks === 0) this.#start();
    } catch {
      // The machine lacks memory for another process. The next look tries again.
      return true;
    }
    // Monitors need a moment until they listen, so the look after their start trusts nothing.
    const isTrusted = this.#looks > 1 && this.#looks % TRUSTED_LOOKS !== 0;
    this.#looks += 1;
    return !isTrusted;
  }

  /** Ends the monitors. Later looks start them again. */
  reset(): void {
    this.#monitors?.stdin?.destroy();
    this.#monitors = null;
    this.#looks = -PAUSE_LOOKS;
  }

  #start(): void {
    const monitors = spawn("/bin/sh", ["-c", MONITORS], {
      env: { PATH: PROGRAM_PATH },
      stdio: ["pipe", "pipe", "ignore"],
      detached: true,
    });
    this.#monitors = monitors;
    const end = (): void => {
      if (this.#monitors === monitors) this.reset();
    };
    monitors.on("error", end).on("exit", end);
    // The stream is missing if this process may open no more files.
    monitors.stdout?.on("data", end);
  }
}

/** The kernel reports no changes of the old iptables. */
function hasLegacyIptables(): boolean {
  return readFileText("/proc/self/net/ip_tables_names")?.includes("filter") ?? false;
}
