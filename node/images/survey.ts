import { z } from "zod";
import { someInWords } from "../../lib/words.ts";
import type { ImageSource } from "../../runtime/engine.ts";
import type { Engines } from "../../runtime/engines.ts";
import { type NodeId, nodeId } from "../../state/ids.ts";
import { imagePinSchema, localImageSchema } from "../../state/schemas/image.ts";
import { since } from "../../state/schemas/levels.ts";
import { imageSchema } from "../../state/schemas/image.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { LocalNode } from "../local-node.ts";
import type { Peers } from "../peers/peers.ts";
import { namedNodesSchema } from "../peers/request.ts";
import type { Copies } from "./choice.ts";

/* Finds out which nodes have an image that no registry has. */

export const IMAGE = {
  schema: since(
    2,
    z.object({
      kind: z.literal("image"),
      image: imageSchema,
      platform: z.string().nullable(),
      pin: imagePinSchema.nullable(),
    }),
  ),
  answer: z.object({ tagged: localImageSchema.nullable(), pinned: localImageSchema.nullable() }),
  callers: "members",
} as const;
type ImageQuestion = z.infer<typeof IMAGE.schema>;

/** A warning about the image of a service. */
export type Remark = Readonly<Record<"service" | "message" | "hint", string>>;

/** A node that may run the service. `copies` is missing if it did not answer. */
export interface Surveyed {
  readonly id: NodeId;
  readonly name: string;
  readonly copies: Copies | undefined;
}

/** Asks the nodes that may run a service about its image. Returns none if they are not known. */
export type Survey = (
  service: ServiceSpec,
  question: ImageQuestion,
  limitMs: number,
) => Promise<readonly Surveyed[]>;

export function imageSurvey(
  peers: Peers,
  local: Pick<LocalNode, "request">,
  engines: Partial<Pick<Engines, "images">>,
): Survey {
  const ask = peers.question(IMAGE, (question) => copiesOn(engines.images, question));
  return async (service, question, limitMs) => {
    const query = { kind: "eligible-nodes", service } as const;
    const response = await local.request({ kind: "read", query, stale: false }, limitMs);
    if (response.kind === "refused") return [];
    const nodes = namedNodesSchema.parse(response.body);
    const answers = await ask.all(nodes, question, limitMs);
    return nodes.map(({ id, name }) => ({ id: nodeId(id), name, copies: answers.get(id) }));
  };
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

/** A node that did not answer may have the image. */
export function mayHave({ copies }: Surveyed): boolean {
  return copies?.pinned !== null;
}

/** Says where the tasks of a service can run, if some of the nodes lack its image. */
export function whereRemark(service: string, image: string, nodes: readonly Surveyed[]): Remark {
  const having = nodes.filter(({ copies }) => copies?.pinned);
  const lacking = nodes.filter((node) => !mayHave(node));
  const differing = lacking.filter(({ copies }) => copies?.tagged);
  const where =
    having.length === 0
      ? `no node that may run ${service} has this build of ${image}`
      : `${service} can run only on ${namesOf(having)}, because this build of ${image} is missing on ${namesOf(lacking)}`;
  const own =
    differing.length === 0
      ? ""
      : ` Another build has this tag on ${namesOf(differing)}, and only \`pull_policy: never\` would use it.`;
  return {
    service,
    message: `${where}, and no registry is known to have it`,
    hint: `Push the image, or copy it with \`docker save ${image} | ssh NODE docker load\`. Then run the job again.${own}`,
  };
}

function namesOf(nodes: readonly Surveyed[]): string {
  return someInWords(nodes.map(({ name }) => name).toSorted());
}
