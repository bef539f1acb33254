import { withLeanAllocator } from "../runtime/allocator.ts";
import { programFile } from "../runtime/installation.ts";

/** V8's flags for a node. */
export const NODE_FLAGS: readonly string[] = [
  // Half of the usual young generation saves about 25 MiB on an idle node and 100 MiB on a busy
  // one, and costs at most 5 % of the writes per second. A quarter would cost up to 40 %.
  "--max-semi-space-size=8",
  // V8 never sets the heap's limit lower than this. Buffers count against that limit, so a
  // transfer would otherwise spend half of its processor time on full collections.
  "--initial-old-space-size=96",
  // V8 drops the compiled code of a function that has not run for so many full collections. The
  // usual six never pass on a quiet node, which would keep all the code of its start.
  "--bytecode-old-age=2",
  // node/machine/heap.ts calls the C library, and Node.js would warn of that in the node's log.
  "--disable-warning=ExperimentalWarning",
];

/** The commands of `orch node` that run or stop a node. node/main.ts reads their flags. */
const NODE_COMMANDS: readonly string[] = ["init", "join", "start", "stop", "rejoin", "uninstall"];

export function isNodeCommand(word: string | undefined): boolean {
  return word !== undefined && NODE_COMMANDS.includes(word);
}

/** Whether this is `orch cluster recover`, which only the node's program can do. */
export function isRecover(words: readonly string[]): boolean {
  return words[0] === "cluster" && words[1] === "recover";
}

/**
 * Replaces this process with the node. The pid stays the same, so that the signals of a supervisor
 * reach the node. `words` are the node's command and all its arguments.
 */
export function becomeNode(words: readonly string[]): never {
  return replaceProcess(
    [...NODE_FLAGS, programFile("node"), ...words],
    withLeanAllocator(process.env),
  );
}

/**
 * Replaces this process with another Node.js program and keeps the pid. `words` are the flags for
 * Node.js, the program and its arguments.
 */
export function replaceProcess(
  words: readonly string[],
  environment: Readonly<NodeJS.ProcessEnv>,
): never {
  const all = [...process.execArgv, ...words];
  if (process.platform === "win32") {
    // Windows cannot replace a process.
    const { spawnSync } = process.getBuiltinModule("node:child_process");
    const { status } = spawnSync(process.execPath, all, { env: environment, stdio: "inherit" });
    return process.exit(status ?? 1);
  }
  const execve = process.execve?.bind(process);
  if (execve === undefined)
    throw new Error(
      "This version of Node.js cannot run orch, because it has no process.execve: use bin/orch",
    );
  return execve(process.execPath, [process.execPath, ...all], environment);
}
