import { z } from "zod";
import { problemAt, type ProblemView } from "../../../contract/common.ts";
import { someInWords } from "../../../lib/words.ts";
import { nodeIdSchema } from "../../../state/schemas/ids.ts";
import { MAX_FOUND_PATHS } from "../../../state/schemas/jobs/job.ts";
import type { JobSpec } from "../../../state/spec.ts";
import { isSeeded } from "../../../state/tasks/seeds.ts";
import { pathName } from "../../../state/tasks/volume.ts";
import type { Cluster } from "../call.ts";

const recordsSchema = z.array(z.object({ name: z.string() }));
const nodesSchema = z.array(z.object({ id: nodeIdSchema, name: z.string(), status: z.string() }));

/**
 * Warns about paths that the cluster takes for new, although a node has them. A task that never
 * started leaves such a path, and so does `orch volume forget`.
 */
export async function seedWarnings(
  { name: job, services }: JobSpec,
  cluster: Pick<Cluster, "read" | "left" | "inspector">,
): Promise<readonly ProblemView[]> {
  const all = services.flatMap(({ name, seeds = [] }) => seeds.map((seed) => ({ ...seed, name })));
  if (all.length === 0) return [];
  const records = recordsSchema.parse((await cluster.read({ kind: "volumes", volume: null })).body);
  const fresh = all
    .filter(
      ({ path }) => !records.some(({ name }) => isSeeded(name, { path: pathName(job, path) })),
    )
    .slice(0, MAX_FOUND_PATHS);
  if (fresh.length === 0) return [];
  const nodes = nodesSchema.parse((await cluster.read({ kind: "nodes" })).body);
  const looks = await cluster.inspector.lookAtPaths(
    nodes.filter(({ status }) => status === "ready"),
    fresh.map(({ path }) => path),
    cluster.left(),
  );
  return fresh.flatMap(({ name: service, source, path }, i) => {
    const having = nodes.filter(({ id }) =>
      ["content", "empty"].includes(looks.get(id)?.[i]?.kind ?? ""),
    );
    if (having.length === 0) return [];
    const message = `${path} exists already on ${someInWords(having.map(({ name }) => name))}, so a task there does not begin with your files of ${source} alone`;
    const hint = "To begin anew, remove it there first.";
    return problemAt(`services.${service}.volumes`, message, hint);
  });
}
