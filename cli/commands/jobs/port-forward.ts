import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { codeOf, fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { usageError } from "../../errors.ts";
import { Channel } from "../../client/channel.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { drained } from "../../streams.ts";
import { note, print } from "../../output/output.ts";
import { runningTasks } from "../../running-task.ts";

interface Forward {
  /** The port on this machine; 0 means any free one. */
  readonly local: number;
  readonly port: number;
}

/**
 * `orch port-forward TASK|SLOT|JOB.SERVICE [LOCAL:]PORT…`: runs until Ctrl-C. The connections to a
 * service go to its running tasks in turn.
 */
export async function portForward(
  { client }: CommandContext,
  target: string,
  words: readonly string[],
): Promise<void> {
  const forwards = words.map(parseForward);
  // Fail now if the target is wrong, and not at the first connection.
  await runningTasks(client, target);
  for (const { local, port } of forwards) {
    let turn = 0;
    const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
      turn += 1;
      void forward(client, target, port, turn, socket);
    });
    server.listen(local, "127.0.0.1");
    await once(server, "listening").catch((error: unknown) => {
      throw cannotListen(local, error);
    });
    const bound = server.address();
    const own = typeof bound === "object" && bound !== null ? bound.port : local;
    print(`127.0.0.1:${own} -> ${target} port ${port}`);
  }
  await new Promise<never>(() => undefined);
}

function parseForward(word: string): Forward {
  const match = /^(?:(\d{1,5}):)?(\d{1,5})$/u.exec(word);
  const port = Number(match?.[2]);
  const local = Number(match?.[1] ?? port);
  if (match !== null && port > 0 && port < 65_536 && local < 65_536) return { local, port };
  const hint = "Give the task's port, as in 80, or also the port on this machine, as in 8080:80.";
  throw usageError(`Invalid port "${word}"`, hint);
}

function cannotListen(port: number, error: unknown): OrchError {
  const isTaken = codeOf(error) === "EADDRINUSE";
  const why = isTaken ? "another program uses it" : messageOf(error);
  const message = `Cannot listen on port ${port} of this machine: ${why}`;
  const hint = `Choose another port, as in ${port + 8_000}:${port}.`;
  return new OrchError(fault(isTaken ? "port-in-use" : "usage", message, hint), error);
}

/** Connects one client with a task. Never rejects. */
async function forward(
  client: Client,
  target: string,
  port: number,
  turn: number,
  socket: Socket,
): Promise<void> {
  socket.on("error", () => undefined);
  let channel: Channel | null = null;
  try {
    const tasks = await runningTasks(client, target);
    const task = tasks[turn % tasks.length];
    if (task === undefined) return;
    const opened = await Channel.open(client, task.id, "connect", { port });
    channel = opened;
    socket.once("close", () => opened.close());
    if (socket.destroyed) return;
    opened.sendAll(socket.iterator({ destroyOnReturn: false })).catch(() => opened.close());
    for await (const output of opened.outputs()) {
      if (output.kind === "stdout-end") socket.end();
      if (output.kind !== "stdout" || !socket.writable || socket.write(output.data)) continue;
      await drained(socket);
    }
  } catch (error) {
    // After the client has gone, the channel always breaks.
    if (!socket.destroyed) note(`A connection to port ${port} failed: ${messageOf(error)}`);
    socket.resetAndDestroy();
  } finally {
    channel?.close();
    socket.end();
  }
}
