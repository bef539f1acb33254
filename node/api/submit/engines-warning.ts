import { z } from "zod";
import { problemAt, type ProblemView } from "../../../contract/common.ts";
import { describeIgnoredOptions } from "../../../state/overlay/network-options.ts";
import { isIngress, mayJoinOverlay, networksOf } from "../../../state/overlay/networks.ts";
import type { JobSpec } from "../../../state/spec.ts";
import { engineKey } from "../../../state/tasks/volume.ts";
import type { Cluster } from "../call.ts";

const MAX_REASONS = 3;

const nodesSchema = z.array(
  z.object({
    name: z.string(),
    engineId: z.string().nullable(),
    addresses: z.array(z.string()),
    driver: z.string(),
    overlay: z.object({ reason: z.string().nullish() }).nullish(),
  }),
);
type Nodes = z.infer<typeof nodesSchema>;

const jobSchema = z.object({
  spec: z.object({ services: z.array(z.object({ overlay: z.object({}).optional() })) }),
});

/**
 * Returns warnings about a submitted job that is outside the overlay. Its services find each other
 * only on the same engine, and its ports belong to single nodes.
 */
export async function enginesWarning(
  { name: job, services }: JobSpec,
  cluster: Pick<Cluster, "read">,
): Promise<readonly ProblemView[]> {
  const inNetworks = services.filter((each) => each.replicas > 0 && mayJoinOverlay(each));
  const messages = inNetworks.flatMap(({ name, replicas, ports }) => {
    const fixed = ports.find((port) => port.host !== null && isIngress(port));
    if (fixed === undefined || replicas === 1) return [];
    return `each of the ${replicas} replicas of ${name} needs a node of its own, because they all publish the host port ${fixed.host}`;
  });
  if (inNetworks.length < 2 && messages.length === 0) return [];
  // The job has been submitted already, so a failure of a read must not look like a failed
  // submission.
  const nodes = await nodesIfOutside(job, cluster).catch(() => null);
  if (nodes === null) return [];
  const { size } = new Set(nodes.map(engineKey));
  if (inNetworks.length > 1 && size > 1) {
    messages.push(
      `the services find each other by name only on the same engine, but the nodes have ${size} engines`,
    );
  }
  const reasons = nodes.flatMap(({ name, overlay }) =>
    typeof overlay?.reason === "string" ? `${name} has none, because ${overlay.reason}.` : [],
  );
  const hint = [
    "The job runs without the overlay.",
    ...reasons.slice(0, MAX_REASONS),
    "It stays outside while it has a task or a volume on such a node.",
    "Give these nodes what `orch node inspect` asks for, and run the job again.",
    `If other nodes have the overlay and no volume holds the job, \`orch stop ${job}\` and then \`orch run\` move it there.`,
  ].join(" ");
  return messages.map((message) => problemAt("", message, hint));
}

async function isInOverlay(job: string, cluster: Pick<Cluster, "read">): Promise<boolean> {
  const { spec } = jobSchema.parse((await cluster.read({ kind: "job-spec", job })).body);
  return spec.services.some(({ overlay }) => overlay !== undefined);
}

/** Returns the nodes that have an engine, or null if the job is in the overlay. */
async function nodesIfOutside(job: string, cluster: Pick<Cluster, "read">): Promise<Nodes | null> {
  if (await isInOverlay(job, cluster)) return null;
  const nodes = nodesSchema.parse((await cluster.read({ kind: "nodes" })).body);
  return nodes.filter(({ driver }) => driver.includes("docker"));
}

const OPTIONS_HINT =
  "Remove them. Or give the network `driver: bridge` and a subnet under `ipam`. Then the engine creates it with these options, and its services share one node.";

/** Returns a warning for each network of a submitted job whose options the overlay drops. */
export async function ignoredOptionsWarning(
  { name: job, services }: JobSpec,
  cluster: Pick<Cluster, "read">,
  followsBinding = false,
): Promise<readonly ProblemView[]> {
  const messages = describeIgnoredOptions(services.flatMap(networksOf), followsBinding);
  if (messages.length === 0 || !(await isInOverlay(job, cluster).catch(() => true))) return [];
  return messages.map((message) => problemAt("", message, OPTIONS_HINT));
}
