import { ERRORS, faultOf } from "../lib/errors.ts";
import type { Choice } from "./client/choice.ts";
import { findChoice } from "./client/endpoint-sources.ts";
import { usageError } from "./errors.ts";
import { note, printFault } from "./output/output.ts";

/**
 * Call this before a command that can only act on this machine, such as `node stop`. Throws
 * OrchError `usage` if a flag or a variable means another machine. The current context was chosen
 * for other commands, so it only causes a note.
 */
export function requireThisMachine(
  name: string,
  words: readonly string[],
  flags: { readonly host?: string; readonly context?: string } = {},
): void {
  if (words.includes("--help") || words.includes("-h")) return;
  requireLinux(name);
  const choice = lenientChoice(flags);
  if (choice.kind === "local" || choice.kind === "dev") return;
  if (choice.by === "orch context use") {
    // The systemd unit names its data folder.
    if (!words.some((word) => word.startsWith("--data-dir")))
      note(`This command acts on this machine, and not on the context ${choice.context.name}.`);
    return;
  }
  if (choice.kind === "hosts" && !isElsewhere(choice)) return;
  throw usageError(
    `\`orch ${name}\` acts only on this machine, but ${choice.by} names a cluster`,
    `Log in to the node's machine, and run it there. If you mean this machine, ${choice.by.startsWith("--") ? `leave out ${choice.by}` : "add `--context local`"}.`,
  );
}

/** Throws OrchError `usage` on a system that cannot run a node. */
export function requireLinux(name: string): void {
  if (process.platform === "linux") return;
  const hint = "Use a cluster on other machines. `orch node add USER@MACHINE` creates one.";
  throw usageError(`\`orch ${name}\` needs Linux, because it acts on this machine`, hint);
}

/** Like `requireThisMachine`, but prints the error and ends the process. */
export function exitUnlessThisMachine(words: readonly string[]): void {
  try {
    requireThisMachine(words.slice(0, 2).join(" "), words);
  } catch (error) {
    const reason = faultOf(error);
    printFault(reason, words.includes("--json"));
    process.exit(ERRORS[reason.code].exit);
  }
}

/** A node's machine may have ORCH_HOST for its own socket or its own http address. */
function isElsewhere({ by, hosts }: Extract<Choice, { kind: "hosts" }>): boolean {
  return /(ssh|https):\/\//.test(hosts) || (by === "--host" && !hosts.startsWith("unix:"));
}

/** A damaged file of contexts must not keep a node from starting. */
function lenientChoice(flags: { readonly host?: string; readonly context?: string }): Choice {
  try {
    return findChoice(flags);
  } catch (error) {
    if ((flags.context ?? process.env["ORCH_CONTEXT"] ?? "") !== "") throw error;
    return { kind: "local" };
  }
}
