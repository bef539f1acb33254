import { hostname } from "node:os";
import { readFileText } from "../../io/files.ts";

/**
 * Returns a text that is equal for all users and containers of one running machine. The CLI sends
 * it, because a node cannot tell a local client from one that comes through an SSH tunnel.
 */
export function bootId(): string {
  // Only Linux has this file.
  return readFileText("/proc/sys/kernel/random/boot_id")?.trim() ?? hostname();
}
