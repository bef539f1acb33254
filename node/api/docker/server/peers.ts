import { z } from "zod";
import { parseJson } from "../../../../lib/json.ts";
import { LineDecoder } from "../../../../lib/bytes/line-buffer.ts";
import type { NodeId } from "../../../../state/ids.ts";
import type { Network } from "../../../core/ports/network.ts";
import { LIMITS } from "../../../network/libp2p/network-limits.ts";
import { dockerError } from "../../../../compose/swarm/errors.ts";
import { mapInSlices } from "../../../../io/slices.ts";

/** `asked` is checked by the server, which is loaded on first use. */
export const DOCKER = {
  schema: z.object({ kind: z.literal("docker"), asked: z.unknown() }),
  answer: z.unknown(),
  relayed: null,
} as const;

/** What the Docker API of one node asks that of another. */
export const peerRequestSchema = z.discriminatedUnion("kind", [
  z.object({
    kind: z.literal("question"),
    name: z.string(),
    request: z.object({
      minor: z.number(),
      id: z.string(),
      query: z.record(z.string(), z.string()),
    }),
    input: z.unknown().optional(),
  }),
  z.object({
    kind: z.literal("image"),
    image: z.string(),
    auth: z.string().regex(/^.*$/),
  }),
  z.object({ kind: z.literal("containers") }),
]);
export type PeerRequest = z.infer<typeof peerRequestSchema>;

/** Returns all answers of another node. Throws OrchError, or the reason of `signal`. */
export async function askPeer(
  network: Pick<Network, "bulk">,
  peer: NodeId,
  asked: PeerRequest,
  signal: AbortSignal,
): Promise<unknown[]> {
  const request: z.infer<typeof DOCKER.schema> = { kind: "docker", asked };
  const bytes = Buffer.from(JSON.stringify(request));
  if (bytes.length > LIMITS.bulkRequestBytes)
    throw dockerError(413, `the request is larger than ${LIMITS.bulkRequestBytes} bytes`);
  const decoder = new LineDecoder();
  const answers: unknown[][] = [];
  for await (const chunk of network.bulk(peer, bytes, signal))
    answers.push(await mapInSlices(() => decoder.add(chunk), parseJson));
  return answers.flat();
}
