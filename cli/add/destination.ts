import { existsSync, mkdirSync, readlinkSync, rmSync, symlinkSync } from "node:fs";
import { dirname } from "node:path";
import { codeOf, fault, messageOf, OrchError } from "../../lib/errors.ts";
import type { Choice } from "../client/choice.ts";
import {
  changeContexts,
  checkContextName,
  contextNamed,
  contextsFile,
  putContext,
  readContexts,
  withHosts,
} from "../client/contexts.ts";
import { defaultSockets, findChoice } from "../client/endpoint-sources.ts";
import type { GlobalFlags } from "../context.ts";
import { usageError } from "../errors.ts";
import { type SshTarget, sshUrl } from "../ssh/target.ts";

/* Decides which cluster `orch node add` means, and remembers its machines. */

const FIRST_CONTEXT = "default";

/** A cluster that is known to exist, or the name of the context for a new one. */
export type Destination =
  | Extract<Choice, { kind: "hosts" | "context" }>
  | { kind: "new"; name: string };

/**
 * Unless the user asks for one, there is a new cluster only if this computer knows of none. Whether
 * a known cluster answers does not matter. Throws OrchError usage.
 */
export function findDestination(flags: GlobalFlags, newName: string | undefined): Destination {
  if (newName !== undefined) {
    if (flags.host !== undefined || flags.context !== undefined) {
      const message = "A new cluster cannot be combined with --host or --context";
      throw usageError(message, "Leave out one of the two.");
    }
    checkContextName(newName);
    const context = readContexts().contexts.find(({ name }) => name === newName);
    if (context === undefined) return { kind: "new", name: newName };
    return { kind: "context", by: "--context", context };
  }
  const choice = findChoice(flags);
  if (choice.kind === "hosts" || choice.kind === "context") return choice;
  const sockets = defaultSockets().filter((socket) => existsSync(dirname(socket)));
  // The sockets are named, so that a running `orch dev` cannot stand in for a stopped node.
  if (choice.kind === "local" && sockets.length > 0)
    return {
      kind: "hosts",
      by: "--host",
      hosts: sockets.map((path) => `unix://${path}`).join(","),
    };
  const names = readContexts().contexts.map(({ name }) => name);
  if (names.length === 0) return { kind: "new", name: FIRST_CONTEXT };
  const hint = `Name one with --context: ${names.join(", ")}. Or create another with --new-cluster NAME.`;
  throw usageError("No cluster is chosen to which a machine could be added", hint);
}

/**
 * Adds a member to the context of its cluster, and returns the context's name. Null if the cluster
 * has none. The context of a new cluster becomes the current one.
 */
export function remember(to: Destination, cluster: string, member: SshTarget): string | null {
  const named = to.kind === "new" ? to.name : to.kind === "context" ? to.context.name : null;
  const known = readContexts().contexts.find((each) => each.cluster === cluster)?.name;
  if (to.kind === "new" && known !== undefined && known !== to.name) {
    const message = `${sshUrl(member)} is a member of the cluster of the context ${known}, so it cannot begin a new one`;
    const hint = `Leave it out. To add machines to that cluster, use --context ${known}.`;
    throw new OrchError(fault("already-initialized", message, hint, { cluster }));
  }
  const name = named ?? known;
  if (name === undefined) return null;
  changeContexts((before) => {
    const all = withHosts(before, name, [sshUrl(member)]);
    const current = to.kind === "new" ? name : all.current;
    return { ...putContext(all, { ...contextNamed(all, name), cluster }), current };
  });
  return name;
}

/**
 * Keeps a second command of this user from creating a cluster at the same time. Returns a function
 * that ends this. Throws OrchError conflict.
 */
export function lockCreation(name: string): () => void {
  // A link is created together with its content, which is the id of the process.
  const path = `${contextsFile()}.lock`;
  const hint = "Wait until it has ended. Then this command adds its machines to that cluster.";
  const taken = new OrchError(
    fault("conflict", "Another `orch node add` is creating a cluster", hint),
  );
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    if (isLeftOver(path)) rmSync(path, { force: true });
    symlinkSync(String(process.pid), path);
  } catch (error) {
    if (codeOf(error) === "EEXIST") throw taken;
    const message = `Cannot write the contexts to ${dirname(path)}: ${messageOf(error)}`;
    throw usageError(message, "Set XDG_CONFIG_HOME to a folder that you may write to.", error);
  }
  const unlock = (): void => rmSync(path, { force: true });
  if (!readContexts().contexts.some((each) => each.name === name)) return unlock;
  unlock();
  throw taken;
}

function isLeftOver(path: string): boolean {
  try {
    return !process.kill(Number(readlinkSync(path)), 0);
  } catch (error) {
    return codeOf(error) !== "ENOENT";
  }
}
