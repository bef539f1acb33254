import { performance } from "node:perf_hooks";
import { setFlagsFromString } from "node:v8";
import { orNull } from "../../lib/errors.ts";
import { every } from "../../runtime/pulse.ts";
import { HeapPolicy } from "./heap-policy.ts";

/*
 * V8 lets a heap grow to four times its content, and a process that handles heartbeats rarely looks
 * idle enough to give that back. V8's mode for saving memory does, but it slows a busy node down.
 */

const LOOK_MS = 2_000;
/** V8 starts a full collection when buffers have grown by more than 64 MiB. */
const BAIT_BYTES = 65 << 20;

/** From now on, this process gives memory back to the system whenever it is calm. */
export function tendHeap(lookMs: number = LOOK_MS): void {
  const policy = new HeapPolicy();
  let before = performance.eventLoopUtilization();
  let isCollecting = false;
  every(lookMs, () => {
    // A collection also frees memory of the C library, but only some time after it has begun.
    if (isCollecting) trimAllocator();
    isCollecting = false;
    const bytes = residentBytes();
    if (bytes === null) return;
    const now = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(now, before);
    before = now;
    isCollecting = policy.look(utilization, bytes) === "collect";
    if (isCollecting) startCollection();
  });
}

/** Null while this process may open no more files, because the size is read from one. */
function residentBytes(): number | null {
  return orNull(() => process.memoryUsage.rss());
}

/**
 * Starts a collection that runs in small steps. `gc` would stop the node for all of it, and
 * `vm.measureMemory` would keep the empty pages. Nothing writes to the buffer, so it takes only
 * addresses and no memory.
 */
function startCollection(): void {
  // A collection keeps the mode in which it began. Any later one in this mode would slow work down.
  setFlagsFromString("--memory-saver-mode");
  try {
    Buffer.allocUnsafeSlow(BAIT_BYTES);
  } catch (error) {
    // If addresses are short, V8 has already collected all that it could.
    if (!(error instanceof RangeError)) throw error;
  } finally {
    setFlagsFromString("--no-memory-saver-mode");
  }
}

/**
 * Returns the free gaps in the C library's heap to the kernel. V8's compilers and small buffers
 * leave such gaps, and they stay resident because the library returns only the end of its heap.
 */
function trimAllocator(): void {
  // Only glibc has this function.
  orNull(() => {
    using library = process.getBuiltinModule("node:ffi").dlopen(null, {
      malloc_trim: { arguments: ["uint64"], return: "int32" },
    });
    return library.functions.malloc_trim(0n);
  });
}
