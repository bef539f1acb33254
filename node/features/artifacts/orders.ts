import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import { imagePinSchema, imageSchema } from "../../../state/schemas/services/image.ts";
import type { Imaged } from "../../../state/services/image.ts";
import type { Peers } from "../../network/peers/peers.ts";
import { within } from "../../../io/waits.ts";
import type { Artifacts } from "./artifacts.ts";
import { idOf } from "./manifest.ts";
import type { Order } from "./plan.ts";

/* Takes the manager's orders to the nodes, and carries them out there. */

/** An order that takes this long is given up, because its engine may hang. */
const ORDER_MS = 3_600_000;

/** The answer is empty, and ends when the order is carried out. */
export const ORDER = {
  schema: z.discriminatedUnion("kind", [
    z.object({
      kind: z.literal("capture"),
      image: imageSchema,
      imagePin: imagePinSchema.optional(),
      options: z.object({ platform: z.string().optional() }),
    }),
    z.object({ kind: z.literal("drop"), id: z.string(), addedAtMs: z.number() }),
  ]),
  answer: z.never(),
  relayed: null,
} as const;
type OrderRequest = z.infer<typeof ORDER.schema>;

/** Ends when the node has carried out the order. Throws if it could not. */
export type CarryOut = (order: Order) => Promise<void>;

/** `exportImage` copies the service's image from this node's engine into its store. */
export function artifactOrders(
  peers: Pick<Peers, "self" | "stream">,
  artifacts: Pick<Artifacts, "take"> & { readonly store: Pick<Artifacts["store"], "remove"> },
  exportImage: (service: Imaged) => Promise<void>,
  limitMs: number = ORDER_MS,
): CarryOut {
  const obey = async (asked: OrderRequest): Promise<never[]> => {
    if (asked.kind === "capture") await exportImage(asked);
    else await artifacts.store.remove(asked.id, asked.addedAtMs);
    return [];
  };
  const read = peers.stream(ORDER, obey);
  const send = async (order: Order, signal: AbortSignal): Promise<void> => {
    const { node } = order;
    if (order.kind === "take")
      for await (const _ of artifacts.take(node, order.held.manifest, order.held.nodes, signal));
    else if (node === peers.self) await obey(requestFor(order));
    else await Array.fromAsync(read(node, requestFor(order), signal));
  };
  return async (order) => {
    const late = new AbortController();
    if ((await within(send(order, late.signal), limitMs)) !== null) return;
    late.abort();
    throw new OrchError(fault("unreachable", "The copy has not ended in time", ""));
  };
}

function requestFor(order: Exclude<Order, { kind: "take" }>): OrderRequest {
  if (order.kind === "drop") {
    const { manifest } = order.held;
    return { kind: "drop", id: idOf(manifest), addedAtMs: manifest.addedAtMs };
  }
  const { image, imagePin, options } = order.service;
  return { kind: "capture", image: image ?? "", imagePin, options: { platform: options.platform } };
}
