import { rmSync } from "node:fs";
import { constants, setPriority } from "node:os";
import { text } from "node:stream/consumers";
import { PAGE_HEARTBEAT_MS, type PageServerSettings } from "../../contract/page.ts";
import { messageOf, orNull } from "../../lib/errors.ts";
import { parseAnswer } from "../boundary.ts";
import { pageFiles } from "../ui/files.ts";
import { pageServer } from "./server.ts";

/** `orch page-server`, which a node starts beside its proxy. It prints lines while it serves. */
export async function runPageServer(): Promise<void> {
  orNull(() => setPriority(constants.priority.PRIORITY_BELOW_NORMAL));
  try {
    const settings = parseAnswer<PageServerSettings>(await text(process.stdin));
    const app = await pageServer(settings, await pageFiles());
    rmSync(settings.socket, { force: true });
    // HAProxy runs as another user. Its folder keeps all others away.
    await app.listen({ path: settings.socket, readableAll: true, writableAll: true });
    beat();
    setInterval(beat, PAGE_HEARTBEAT_MS).unref();
  } catch (error) {
    process.stderr.write(messageOf(error));
    process.exitCode = 1;
  }
}

function beat(): void {
  process.stdout.write("listening\n");
}
