import { z } from "zod";
import { didYouMean } from "../../lib/suggest.ts";
import { listInWords } from "../../lib/words.ts";
import { networkKey, networksOf } from "../../state/overlay/networks.ts";
import type { JobSpec } from "../../state/spec.ts";
import type {
  CheckStepView,
  NetworkCheckView,
  PathView,
  Trial,
} from "../core/views/overlay-types.ts";
import type { ProblemView } from "../core/views/types.ts";
import type { Cluster } from "./call.ts";
import { networkSchema } from "./overlay-schemas.ts";

/** Tries the paths of all callers. Returns the steps of one that fails, or else of the first. */
export async function checkPaths(
  paths: readonly PathView[],
  tryPath: (trial: Trial) => Promise<readonly CheckStepView[]>,
): Promise<NetworkCheckView> {
  const all = await Promise.all(
    paths.map(async ({ steps, trial }) => steps.concat(trial === null ? [] : await tryPath(trial))),
  );
  const broken = all.find((steps) => steps.some(({ result }) => result === "failed"));
  if (broken !== undefined) return { ok: false, steps: broken };
  const [steps = []] = all;
  const others = paths.slice(1).flatMap(({ trial }) => trial?.nodeName ?? []);
  if (others.length > 0)
    steps.push({
      step: "caller",
      result: "ok",
      message: `the check also passes from ${listInWords(others)}`,
      hint: "",
    });
  return { ok: true, steps };
}

/** Warns about each external network that no other job has, because its name may be mistyped. */
export async function externalWarnings(
  { name: job, services }: JobSpec,
  cluster: Pick<Cluster, "read">,
): Promise<readonly ProblemView[]> {
  const external = services.flatMap(networksOf).filter(({ isExternal }) => isExternal === true);
  if (external.length === 0) return [];
  const read = await cluster.read({ kind: "networks", network: null });
  const known = z
    .array(networkSchema)
    .parse(read.body)
    .filter(
      (network) =>
        network.created === true ||
        network.services.some(({ name }) => !name.startsWith(`${job}.`)),
    )
    .map(({ name }) => name);
  const names = new Map(external.map((network) => [networkKey(job, network), network.name]));
  return [...names].flatMap(([key, name]) => {
    if (known.includes(key)) return [];
    const message = `no other running job has the external network "${key}"`;
    const hint = `${didYouMean(key, known, "orch network ls")} Ignore this if other jobs join it later, or if it is a network of the engine.`;
    return { file: "", line: 0, column: 0, path: `networks.${name}`, message, hint };
  });
}
