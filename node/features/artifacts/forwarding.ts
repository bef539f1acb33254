import { z } from "zod";
import { hashSchema } from "../../../contract/artifacts.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Read } from "../../network/peers/request.ts";
import type { Room } from "./room.ts";
import { type ArtifactStore, uploadPart } from "./store.ts";
import type { Transfers } from "./transfers.ts";

/** A smaller blob is copied quickly enough when it is whole. */
const MIN_BYTES = 4 << 20;
/** After this time, a holder is left alone until the next piece arrives. */
const FOLLOW_MS = 60_000;

/** Says that the sender has so many bytes of a blob. The answer ends when the holder has them. */
export const BLOB_ARRIVES = {
  schema: z.object({
    kind: z.literal("blob-arrives"),
    upload: z.uuid(),
    hash: hashSchema,
    bytes: z.int().min(0),
  }),
} as const;

/**
 * Passes a blob on to its holders while a client still uploads it. This only saves time: a holder
 * later resumes from whatever it has got, and checks the whole blob.
 */
export class Forwarding {
  readonly #store: Pick<ArtifactStore, "partBytes">;
  readonly #tell: Read<z.infer<typeof BLOB_ARRIVES.schema>, Uint8Array>;
  /** A holder follows one blob at a time, because Raft's messages wait behind each piece. */
  readonly #busy = new Set<NodeId>();

  constructor(
    peers: Pick<Peers, "bytes">,
    store: Pick<ArtifactStore, "partBytes">,
    room: Pick<Room, "hasPlenty">,
    transfers: Pick<Transfers, "follow">,
  ) {
    this.#store = store;
    this.#tell = peers.bytes(BLOB_ARRIVES, async function* (asked, { from, signal }) {
      if (await room.hasPlenty(asked.hash, asked.bytes))
        await transfers.follow(asked, from, signal);
      yield* [];
    });
  }

  /** Call this when a piece has arrived. Never throws. */
  offer(upload: string, hash: string, holders: readonly NodeId[]): void {
    for (const holder of holders) {
      if (this.#busy.has(holder)) continue;
      this.#busy.add(holder);
      this.#pass(upload, hash, holder)
        .catch(() => undefined)
        .finally(() => this.#busy.delete(holder));
    }
  }

  async #pass(upload: string, hash: string, holder: NodeId): Promise<void> {
    for (let toldBytes = MIN_BYTES; ;) {
      const bytes = this.#store.partBytes(uploadPart(upload, hash));
      if (bytes <= toldBytes) return;
      const asked = { kind: "blob-arrives", upload, hash, bytes } as const;
      await Array.fromAsync(this.#tell(holder, asked, AbortSignal.timeout(FOLLOW_MS)));
      toldBytes = bytes;
    }
  }
}
