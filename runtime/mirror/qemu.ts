import { on } from "node:events";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { z } from "zod";
import { fault, OrchError } from "../../lib/errors.ts";
import type { SetFolders } from "./folders.ts";

/* Talks to the qemu-storage-daemon of a mounted set. */

export function daemonOf({ run }: SetFolders): string {
  return `${run}/path/daemon`;
}

const answerSchema = z.object({
  id: z.literal("asked"),
  return: z.unknown().optional(),
  error: z.object({ desc: z.string() }).optional(),
});

/** Runs one command of QMP, and returns its result. Throws if it fails, or `signal` aborts. */
export async function qmp(
  folders: SetFolders,
  signal: AbortSignal,
  execute: string,
  args: object = {},
): Promise<unknown> {
  signal.throwIfAborted();
  const socket = connect(`${daemonOf(folders)}.qmp`);
  try {
    const commands = [{ execute: "qmp_capabilities" }, { execute, arguments: args, id: "asked" }];
    socket.write(commands.map((each) => JSON.stringify(each)).join(""));
    const lines = createInterface({ input: socket });
    for await (const [line] of on(lines, "line", { signal, close: ["close"] })) {
      const answer = answerSchema.safeParse(JSON.parse(line)).data;
      if (answer?.error !== undefined) throw refusal(execute, answer.error.desc);
      if (answer !== undefined) return answer.return;
    }
    throw refusal(execute, "it has ended");
  } finally {
    socket.destroy();
  }
}

function refusal(command: string, reason: string): OrchError {
  const message = `qemu-storage-daemon cannot do ${command}: ${reason}`;
  return new OrchError(fault("data-unwritable", message, "Check that node."));
}

/** The client's flags, and the option that chooses the export with the empty name. */
const NBD_HELLO = Buffer.from("\0\0\0\u0003IHAVEOPT\0\0\0\u0001\0\0\0\0", "latin1");
/** A request has the magic number, two bytes of flags, two of its type, and 20 that stay empty. */
const NBD_FLUSH = Buffer.from(`2560951300000003${"00".repeat(20)}`, "hex");
const NBD_BYE = Buffer.from(`2560951300000002${"00".repeat(20)}`, "hex");
/** The server's greeting and export precede the reply, whose second word is its error. */
const NBD_REPLY = { at: 18 + 10, bytes: 16 } as const;

/**
 * Flushes the owner's disk and the linked mirror's. Like a write, this waits as long as the link is
 * broken. It speaks NBD itself, because an `fsync` would block one of the node's few threads.
 */
export async function flushBoth(folders: SetFolders, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  const socket = connect(`${daemonOf(folders)}.nbd`);
  try {
    socket.write(Buffer.concat([NBD_HELLO, NBD_FLUSH]));
    let bytes = Buffer.alloc(0);
    for await (const [chunk] of on(socket, "data", { signal, close: ["close"] })) {
      bytes = Buffer.concat([bytes, chunk]);
      if (bytes.length < NBD_REPLY.at + NBD_REPLY.bytes) continue;
      if (bytes.readUInt32BE(NBD_REPLY.at + 4) !== 0) throw refusal("a flush", "a disk has failed");
      return void socket.write(NBD_BYE);
    }
    throw refusal("a flush", "it has ended");
  } finally {
    socket.on("error", () => undefined).destroySoon();
  }
}
