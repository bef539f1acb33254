import { readFileText } from "../../../../io/files.ts";

const FOLDER = "/proc/sys/net/netfilter";
/** The rest is room for the connections that arrive until the next reading. */
const CROWDED_SHARE = 0.75;
const READING_LIFE_MS = 300;

let reading = { atMs: -Infinity, isCrowded: false };

/** Whether the kernel's connection table is nearly full. False if the kernel has none. */
export function isConntrackCrowded(): boolean {
  const atMs = performance.now();
  if (atMs - reading.atMs > READING_LIFE_MS) {
    const count = Number(readFileText(`${FOLDER}/nf_conntrack_count`));
    const max = Number(readFileText(`${FOLDER}/nf_conntrack_max`));
    reading = { atMs, isCrowded: max > 0 && count >= max * CROWDED_SHARE };
  }
  return reading.isCrowded;
}
