import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";

/**
 * Yields the output of the user's own `docker` command, which knows their engine. Throws OrchError
 * `image-missing` or `engine-unavailable`.
 */
export async function* dockerOutput(words: readonly string[]): AsyncIterable<Uint8Array> {
  const child = spawn("docker", words, { stdio: ["ignore", "pipe", "pipe"] });
  try {
    await once(child, "spawn").catch((error: unknown) => {
      const message = `Cannot run docker: ${messageOf(error)}`;
      throw new OrchError(fault("engine-unavailable", message, "Install Docker here."), error);
    });
    const ended = Promise.all([text(child.stderr), once(child, "close")]);
    yield* child.stdout;
    const [said] = await ended;
    if (child.exitCode === 0) return;
    const message = `\`docker ${words.slice(0, 2).join(" ")}\` has failed: ${said.trim()}`;
    throw new OrchError(
      /no such image/iu.test(said)
        ? fault("image-missing", message, "`docker images` shows the images of this machine.")
        : fault("engine-unavailable", message, "`docker info` shows whether its engine works."),
    );
  } finally {
    child.kill();
  }
}
