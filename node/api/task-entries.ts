import type { ChannelRequest } from "../../runtime/engine.ts";
import { taskId } from "../../state/ids.ts";
import type { Cluster } from "./call.ts";

/** A forwarded port has a channel for each connection, which must not fill the log. */
const REPEAT_MS = 600_000;
const MAX_REMEMBERED = 1_000;
const connected = new Map<string, number>();

/**
 * Leaves an event of a channel to a task. An admin gets in also if the log takes no write, because
 * that may be what the admin has come to mend.
 */
export async function noteEntry(
  cluster: Cluster,
  task: string,
  request: ChannelRequest,
): Promise<void> {
  const how = describe(request);
  const key = `${cluster.token?.id} ${task} ${how}`;
  if (performance.now() < (connected.get(key) ?? -Infinity) + REPEAT_MS) return;
  try {
    await cluster.write({ kind: "task-enter", task: taskId(task), how }, crypto.randomUUID());
  } catch (error) {
    if (cluster.token !== null) throw error;
  }
  if (connected.size >= MAX_REMEMBERED) connected.clear();
  if (request.kind === "connect") connected.set(key, performance.now());
}

/** The arguments of a command are left out, because they may have a password. */
function describe(request: ChannelRequest): string {
  switch (request.kind) {
    case "exec":
      return `exec of ${request.command[0]?.split(" ", 1).join("")}`;
    case "attach":
      return "attach";
    case "copy-from":
      return `cp from ${request.path}`;
    case "copy-to":
      return `cp to ${request.path}`;
    case "connect":
      return `port-forward to ${request.port}`;
  }
}
