import { z } from "zod";
import { composeFilesSchema } from "../../../contract/jobs/take-over.ts";
import type { Engines } from "../../../runtime/engines.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { composeProjectSchema, observationSchema } from "../../../state/schemas/data/take-over.ts";
import { since } from "../../../state/schemas/levels.ts";
import { nameSchema } from "../../../state/schemas/services/service.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { NamedNode } from "../../network/peers/request.ts";
import { PathLooks } from "./path-looks.ts";

/** How long a submission waits for all nodes together. */
const SURVEY_MS = 5_000;

export const COMPOSE_PROJECT = {
  schema: z.object({
    kind: z.literal("compose-project"),
    name: nameSchema,
    wants: since(5, z.enum(["observation", "files"]).optional()),
  }),
  answer: composeProjectSchema.extend({
    observation: since(5, observationSchema.optional()),
    files: since(5, z.object(composeFilesSchema.shape).omit({ nodeName: true }).optional()),
  }),
} as const;
type Asked = z.infer<typeof COMPOSE_PROJECT.schema>;
export type ComposeAnswer = DataOf<typeof COMPOSE_PROJECT.answer>;

/** Returns the project by the id of each node that answers in time. Never throws. */
export type LookForCompose = (
  nodes: readonly NamedNode[],
  asked: Omit<Asked, "kind">,
  leftMs: number,
) => Promise<ReadonlyMap<string, ComposeAnswer>>;

export function composeLooks(
  peers: Peers,
  engines: Partial<Pick<Engines, "dockerAddress">>,
): LookForCompose {
  const looks = new PathLooks();
  const isEmpty = async (path: string): Promise<boolean> =>
    (await looks.at([path]))[0]?.kind === "empty";
  const ask = peers.question<Asked, ComposeAnswer>(COMPOSE_PROJECT, async ({ name, wants }) => {
    const address = engines.dockerAddress ?? null;
    if (address === null) return { containers: [], volumes: [] };
    // The Docker client is large, so it is loaded only if there is an engine.
    const { ComposeProject } = await import("../../../runtime/docker/data/compose-project.ts");
    const project = new ComposeProject(address, name);
    const described = await project.describe(isEmpty);
    if (wants === undefined || described.containers.length === 0) return described;
    const observed = await project.observe();
    if (wants === "observation") return { ...described, ...observed };
    const { readComposeFiles } = await import("./compose-files.ts");
    return { ...described, files: await readComposeFiles(observed.observation.source) };
  });
  return (nodes, asked, leftMs) => {
    const limitMs = Math.min(SURVEY_MS, Math.ceil(leftMs / 4));
    return ask.all(nodes, { kind: "compose-project", ...asked }, limitMs);
  };
}
