import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import type { Writable } from "node:stream";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { drained } from "../streams.ts";
import type { Channel } from "./channel.ts";

/* Passes the archive of a channel to the program `tar` of this machine. */

/**
 * Unpacks the archive that a node sends. The files keep their modes, except for setuid and setgid.
 * `tar` refuses to write outside of the folder.
 */
export async function unpack(
  channel: Channel,
  folder: string,
  keepsOwners: boolean = false,
): Promise<void> {
  const options = ["-x", "-f", "-", ...owning(keepsOwners), "--no-same-permissions", "-C", folder];
  const mask = process.umask(0);
  const tar = spawn("tar", options, { stdio: ["pipe", "inherit", "inherit"] });
  process.umask(mask);
  const ended = endOf(tar);
  tar.stdin.on("error", () => undefined);
  try {
    await writeOutput(channel, tar.stdin);
  } catch (error) {
    // Otherwise it would wait for the rest of the archive, and keep this command from ending.
    tar.kill("SIGKILL");
    await ended.catch(() => undefined);
    throw error;
  }
  tar.stdin.end();
  await ended;
}

export function owning(keepsOwners: boolean): readonly string[] {
  return keepsOwners ? ["--same-owner", "--numeric-owner"] : ["--no-same-owner"];
}

export async function writeOutput(channel: Channel, sink: Writable): Promise<void> {
  for await (const output of channel.outputs()) {
    if (output.kind === "stdout" && sink.writable && !sink.write(output.data)) await drained(sink);
  }
}

/** Resolves when `tar` has succeeded. It prints its own errors. */
export function endOf(tar: ChildProcess): Promise<void> {
  const ended = once(tar, "close");
  const end = async (): Promise<void> => {
    await ended.catch((error: unknown) => {
      throw new OrchError(fault("invalid", `Cannot run tar: ${messageOf(error)}`, ""));
    });
    if (tar.exitCode !== 0)
      throw new OrchError(
        fault("invalid", "Not everything was copied: see the messages of tar", ""),
      );
  };
  const result = end();
  // The caller may still be busy with the archive when `tar` fails.
  result.catch(() => undefined);
  return result;
}
