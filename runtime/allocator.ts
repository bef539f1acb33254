/**
 * Settings of the C library for orch's own programs, which it reads when a process starts. Without
 * them, each thread keeps the memory that it has freed, and large buffers stay after their use.
 * Together they save 6 to 9 MiB on a quiet node. A variable that the user has set wins.
 */
export function withLeanAllocator(environment: Readonly<NodeJS.ProcessEnv>): NodeJS.ProcessEnv {
  return { MALLOC_ARENA_MAX: "1", MALLOC_MMAP_THRESHOLD_: "131072", ...environment };
}
