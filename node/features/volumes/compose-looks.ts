import { z } from "zod";
import type { Engines } from "../../../runtime/engines.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { composeProjectSchema } from "../../../state/schemas/data/take-over.ts";
import { nameSchema } from "../../../state/schemas/services/service.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { NamedNode } from "../../network/peers/request.ts";
import { PathLooks } from "./path-looks.ts";

/** How long a submission waits for all nodes together. */
const SURVEY_MS = 5_000;

export const COMPOSE_PROJECT = {
  schema: z.object({ kind: z.literal("compose-project"), name: nameSchema }),
  answer: composeProjectSchema,
} as const;

/** Returns the project by the id of each node that answers in time. Never throws. */
export type LookForCompose = (
  nodes: readonly NamedNode[],
  name: string,
  leftMs: number,
) => Promise<ReadonlyMap<string, DataOf<typeof composeProjectSchema>>>;

export function composeLooks(
  peers: Peers,
  engines: Partial<Pick<Engines, "dockerAddress">>,
): LookForCompose {
  const looks = new PathLooks();
  const isEmpty = async (path: string): Promise<boolean> =>
    (await looks.at([path]))[0]?.kind === "empty";
  const ask = peers.question<
    z.infer<typeof COMPOSE_PROJECT.schema>,
    DataOf<typeof composeProjectSchema>
  >(COMPOSE_PROJECT, async ({ name }) => {
    const address = engines.dockerAddress ?? null;
    if (address === null) return { containers: [], volumes: [] };
    // The Docker client is large, so it is loaded only if there is an engine.
    const { ComposeProject } = await import("../../../runtime/docker/data/compose-project.ts");
    return new ComposeProject(address, name).describe(isEmpty);
  });
  return (nodes, name, leftMs) =>
    ask.all(nodes, { kind: "compose-project", name }, Math.min(SURVEY_MS, Math.ceil(leftMs / 4)));
}
