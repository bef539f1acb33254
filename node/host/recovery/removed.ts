import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readFileText } from "../../../io/files.ts";
import { type Fault, fault, OrchError } from "../../../lib/errors.ts";
import type { Identity } from "../../core/ports/disk.ts";
import { hostPortOf } from "../../network/join-target.ts";
import { tokenSource } from "./token-source.ts";

/** The file that says why the node of a data folder is no longer a member of its cluster. */
const REMOVED_FILE = "removed";
const LEFT = "it left on request";

interface EndHandlers {
  readonly fatal: (reason: Fault) => void;
  readonly left: () => void;
}

/**
 * Wraps `handlers`. If the node is no longer a member, the wrappers first write a note into its
 * data folder. The next start then reports the removal, instead of dialling nodes that would refuse
 * the connection.
 */
export function recordingRemoval(
  dataDir: string,
  identity: Identity,
  handlers: EndHandlers,
): EndHandlers {
  return {
    fatal: (reason) => {
      if (reason.code === "removed") note(dataDir, identity, reason.message);
      handlers.fatal(reason);
    },
    left: () => {
      note(dataDir, identity, LEFT);
      handlers.left();
    },
  };
}

function note(dataDir: string, { node, clusterId }: Identity, why: string): void {
  const line = `node ${node} of cluster ${clusterId}, ${new Date().toISOString()}: ${why}\n`;
  try {
    writeFileSync(join(dataDir, REMOVED_FILE), line, { mode: 0o600 });
  } catch {
    // Ignore the error. The note only makes the next start clearer, and the disk may be the reason
    // why the node ends.
  }
}

/** Whether the folder's node has left its cluster or was removed. */
export function wasRemoved(dataDir: string): boolean {
  return existsSync(join(dataDir, REMOVED_FILE));
}

/** Whether the folder's node has left on request, and was not just refused by other nodes. */
export function hasLeft(dataDir: string): boolean {
  return readFileText(join(dataDir, REMOVED_FILE))?.trim().endsWith(LEFT) === true;
}

/** Removes the note, so that the folder's node can start again. */
export function clearRemoved(dataDir: string): void {
  rmSync(join(dataDir, REMOVED_FILE), { force: true });
}

/**
 * Throws OrchError `removed` if the folder's node is no longer a member of its cluster. The hint
 * has the command that brings the machine back.
 */
export function refuseRemoved(dataDir: string, identity: Identity | null): void {
  const line = readFileText(join(dataDir, REMOVED_FILE))?.trim();
  if (line === undefined) return;
  const member = identity?.peers.find(({ id }) => id !== identity.node)?.addresses[0];
  const address = member === undefined ? "ADDRESS" : hostPortOf(member);
  const again = `orch node rejoin ${address} --data-dir ${dataDir}`;
  throw new OrchError(
    fault(
      "removed",
      `The node in ${dataDir} is no longer a member of its cluster (${line})`,
      `To bring this machine back, run \`${again}\`. It asks for the token from ${tokenSource(identity)}.`,
      { dir: dataDir },
    ),
  );
}
