import { z } from "zod";
import type { ImageSource } from "../../../runtime/engine.ts";
import type { Engines } from "../../../runtime/engines.ts";
import type { NodeId } from "../../../state/ids.ts";
import { imagePinSchema, localImageSchema } from "../../../state/schemas/services/image.ts";
import { imageSchema } from "../../../state/schemas/services/image.ts";
import type { ImagePin } from "../../../state/services/image.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import { namedNodesSchema } from "../../network/peers/request.ts";
import type { Copies } from "./choice.ts";

/* Finds out which nodes have an image that no registry has. */

const LOCATE_MS = 5_000;

export const IMAGE = {
  schema: z.object({
    kind: z.literal("image"),
    image: imageSchema,
    platform: z.string().nullable(),
    pin: imagePinSchema.nullable(),
  }),
  answer: z.object({ tagged: localImageSchema.nullable(), pinned: localImageSchema.nullable() }),
} as const;
type ImageQuestion = z.infer<typeof IMAGE.schema>;

/** The surveys of one request, by question and nodes. Its services often share an image. */
export type Surveys = Map<string, Promise<ReadonlyMap<string, Copies>>>;

/** Asks the nodes that may run a service about its image, and returns what they answer in time. */
export type Survey = (
  service: ServiceSpec,
  pin: ImagePin | null,
  limitMs: number,
  begun: Surveys,
) => Promise<readonly Copies[]>;

/** Returns those of the nodes whose engines have the service's pinned image. Never throws. */
export type Locate = (service: ServiceSpec, nodes: readonly NodeId[]) => Promise<readonly NodeId[]>;

export function imageSurvey(
  peers: Peers,
  local: Pick<LocalNode, "request">,
  engines: Partial<Pick<Engines, "images">>,
): { readonly copies: Survey; readonly locate: Locate } {
  const ask = peers.question(IMAGE, (question) => copiesOn(engines.images, question));
  return {
    copies: async (service, pin, limitMs, begun) => {
      const query = { kind: "eligible-nodes", service } as const;
      const response = await local.request({ kind: "read", query, stale: false }, limitMs);
      if (response.kind === "refused") return [];
      const nodes = namedNodesSchema.parse(response.body);
      const question = questionFor(service, pin);
      const key = JSON.stringify([question, nodes]);
      const answers = begun.get(key) ?? ask.all(nodes, question, limitMs);
      begun.set(key, answers);
      return [...(await answers).values()];
    },
    locate: async (service, nodes) => {
      const named = nodes.map((id) => ({ id, name: id }));
      const answers = await ask.all(
        named,
        questionFor(service, service.imagePin ?? null),
        LOCATE_MS,
      );
      return nodes.filter((id) => answers.get(id)?.pinned);
    },
  };
}

function questionFor({ image, options }: ServiceSpec, pin: ImagePin | null): ImageQuestion {
  return { kind: "image", image: image ?? "", platform: options.platform ?? null, pin };
}

/** Throws if the engine does not answer. */
async function copiesOn(
  images: ImageSource | undefined,
  { image, platform, pin }: ImageQuestion,
): Promise<Copies> {
  return {
    tagged: (await images?.local(image, platform)) ?? null,
    pinned: (pin && (await images?.pinned(image, pin, platform))) ?? null,
  };
}
