import { constants } from "node:os";
import type { ChannelSignal } from "../../../lib/channel.ts";
import { Channel } from "../../client/channel.ts";
import type { CommandContext } from "../../context.ts";
import { drained } from "../../streams.ts";
import { note } from "../../output/output.ts";
import { runningTask } from "../../running-task.ts";
import { isInteractive, passThrough, terminalSize } from "../../terminal.ts";
import { withValue } from "../../boundary.ts";
import { usageError } from "../../errors.ts";

export interface ExecFlags {
  /** True if the user asks for a terminal, and false for none. */
  readonly tty?: boolean;
  readonly user?: string;
  readonly workdir?: string;
  readonly env?: readonly string[];
}

const PASSED_ON: readonly ChannelSignal[] = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"];

/** `orch exec TASK|SLOT|JOB.SERVICE -- cmd…`: ends with the exit code of the command. */
export async function exec(
  { client }: CommandContext,
  target: string,
  command: readonly string[],
  flags: ExecFlags,
): Promise<void> {
  if (command.length === 0) {
    const hint = `For a shell, run \`orch exec ${target} sh\`.`;
    throw usageError("There is no command to run", hint);
  }
  const hasTerminal = flags.tty ?? isInteractive();
  const environment = (flags.env ?? []).map(withValue);
  const { id } = await runningTask(client, target);
  const channel = await Channel.open(client, id, "exec", {
    command,
    environment,
    user: flags.user ?? null,
    workingDir: flags.workdir ?? null,
    terminal: hasTerminal ? terminalSize() : null,
  });
  const stopListening = passOnSignals(channel);
  try {
    process.exitCode = await connectTerminal(channel);
  } finally {
    stopListening();
  }
}

/** `orch attach TASK|SLOT|JOB.SERVICE` */
export async function attach({ client }: CommandContext, target: string): Promise<void> {
  const { id, slot } = await runningTask(client, target);
  const channel = await Channel.open(client, id, "attach", {});
  if (channel.started.hasTerminal && process.stdin.isTTY)
    note(`Connected with ${slot}. To leave it running, press Ctrl-P and then Ctrl-Q.`);
  process.exitCode = await connectTerminal(channel);
}

/**
 * Sends signals to the command instead of ending this program. If the user repeats a signal, this
 * program ends, because the command may ignore it.
 */
function passOnSignals(channel: Channel): () => void {
  const seen = new Set<ChannelSignal>();
  const listeners = PASSED_ON.map((signal) => {
    const listener = (): void => {
      if (seen.has(signal)) process.exit(128 + constants.signals[signal]);
      seen.add(signal);
      void channel.send({ kind: "signal", signal });
    };
    process.on(signal, listener);
    return () => process.off(signal, listener);
  });
  return () => {
    for (const stop of listeners) stop();
  };
}

/** Connects stdin, stdout and stderr with a channel until it ends. Returns the exit code. */
export async function connectTerminal(channel: Channel): Promise<number> {
  const { hasTerminal } = channel.started;
  const restore = hasTerminal ? passThrough() : () => undefined;
  const resize = (): void => {
    void channel.send({ kind: "resize", ...terminalSize() });
  };
  if (hasTerminal) {
    process.stdout.on("resize", resize);
    resize();
  }
  // If stdin cannot be read, the command gets no more input. It may still end by itself.
  channel.sendAll(process.stdin).catch(() => undefined);
  try {
    for await (const output of channel.outputs()) {
      if (output.kind === "exit") return output.code;
      if (output.kind !== "stdout" && output.kind !== "stderr") continue;
      const sink = output.kind === "stdout" ? process.stdout : process.stderr;
      if (!sink.write(output.data)) await drained(sink);
    }
    return 0;
  } finally {
    process.stdout.off("resize", resize);
    restore();
    channel.close();
    // An open stdin would keep this program running.
    process.stdin.destroy();
  }
}
