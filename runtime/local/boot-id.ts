import { readFileSync } from "node:fs";
import { hostname } from "node:os";

/**
 * Returns a text that is equal for all users and containers of one running machine. The CLI sends
 * it, because a node cannot tell a local client from one that comes through an SSH tunnel.
 */
export function bootId(): string {
  try {
    return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  } catch {
    // Only Linux has this file.
    return hostname();
  }
}
