import type { FilesInput } from "../../../contract/data/volume-files.ts";
import { messageOf } from "../../../lib/errors.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { noManager } from "../../ask-manager.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { ManagerParts } from "./manager.ts";
import { FILES_ORDER, VOLUME_FILES } from "./requests.ts";
import { removeScratches } from "./scratch.ts";
import type { Messages } from "./work.ts";

/** Opens a channel about single files. Both ends send the messages of lib/channel.ts. */
export type OpenFiles = (
  volume: string,
  input: FilesInput,
  messages: Messages,
  signal: AbortSignal,
) => Messages;

/** The channel leads through the manager to the node that works. Their code is loaded on demand. */
export function volumeFiles(peers: Peers, parts: ManagerParts): OpenFiles {
  const tidied = removeScratches(parts.settings.dataDir).catch((error: unknown) =>
    parts.log(`Cannot delete what a restore of files has left: ${messageOf(error)}`),
  );
  async function* work(
    asked: DataOf<typeof FILES_ORDER.schema>,
    messages: Messages,
    { signal }: { readonly signal: AbortSignal },
  ): Messages {
    await tidied;
    const nodeName = (): string => parts.loop.node.local().name;
    yield* (await import("./work.ts")).carryOut({ ...parts, nodeName }, asked, messages, signal);
  }
  const toWorker = peers.channel(FILES_ORDER.schema, work);
  const manage: OpenFiles = async function* (volume, input, messages, signal) {
    const { direct } = await import("./manager.ts");
    yield* direct(parts, { volume, input, messages, signal }, (node, asked, passed) => {
      const order = { kind: "files-order", node: node ?? peers.self, ...asked } as const;
      return order.node === peers.self
        ? work(order, passed, { signal })
        : toWorker(order, `The data of ${asked.order.name}`, passed, signal);
    });
  };
  const toManager = peers.channel(VOLUME_FILES.schema, ({ volume, input }, messages, { signal }) =>
    manage(volume, input, messages, signal),
  );
  return (volume, input, messages, signal) => {
    const { manager: node } = parts.loop.node;
    if (node === null) throw noManager();
    if (node === peers.self) return manage(volume, input, messages, signal);
    const asked = { kind: "volume-files", node, volume, input } as const;
    return toManager(asked, "The manager", messages, signal);
  };
}
