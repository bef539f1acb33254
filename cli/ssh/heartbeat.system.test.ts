import { spawn } from "node:child_process";
import { expect, test } from "vitest";
import { finished } from "../../test/fixtures/api.ts";
import { withHeartbeat, withoutBeats } from "./heartbeat.ts";

test.each(["sh", "bash"])(
  "in %s a script keeps its input, output and exit code, and the pipes close when it ends",
  async (shell) => {
    const child = spawn(shell, ["-c", withHeartbeat("cat; echo said >&2; exec sh -c 'exit 7'")]);
    const ended = finished(child);
    await new Promise((resolve) => child.stderr.once("readable", resolve));
    const beatMs = performance.now();
    child.stdin.end("input");
    const { code, stdout, stderr } = await ended;
    expect([code, stdout, withoutBeats(stderr)]).toEqual([7, "input", "said\n"]);
    // The next beat would come after 3 s.
    expect(performance.now() - beatMs).toBeLessThan(2_500);
  },
);
