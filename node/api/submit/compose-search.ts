import { z } from "zod";
import { dataNames } from "../../../state/tasks/volume.ts";
import type { ComposePorts } from "./ingress-checks.ts";
import { problemAt, type ProblemView } from "../../../contract/common.ts";
import { previewSchema } from "../../../contract/jobs/history.ts";
import type { JobSubmission } from "../../../contract/jobs/submission.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { someInWords } from "../../../lib/words.ts";
import { pairsOf } from "../../../state/take-over/match.ts";
import type { CommandOf } from "../../../state/command.ts";
import { nodeIdSchema } from "../../../state/schemas/ids.ts";
import { roleFault } from "../../../state/tokens.ts";
import type { Cluster } from "../call.ts";

/* Asks the nodes for a Compose project with the name of a new job. See decision 0137. */

const nodesSchema = z
  .array(
    z.object({
      id: nodeIdSchema,
      name: z.string(),
      isReady: z.boolean(),
      isWorker: z.boolean(),
      /** The projects that it has reported with the job's name, or in a folder of that name. */
      names: z.array(z.string()),
      hasVolume: z.boolean(),
    }),
  )
  .nullable();
type Node = NonNullable<z.infer<typeof nodesSchema>>[number];
type Put = CommandOf<"job-put">;
type Wish = Pick<JobSubmission, "takeOver" | "ignoreCompose">;

interface Asked extends Pick<Cluster, "token" | "read" | "left"> {
  readonly inspector: Pick<Cluster["inspector"], "lookForCompose">;
}

export interface ComposeSearch {
  /** The field of the command. */
  readonly found: Pick<Put, "compose">;
  readonly warnings: readonly ProblemView[];
  /** The services that keep the images of their containers. */
  readonly pinned: readonly string[];
  readonly ports: ComposePorts;
}

const NOTHING: ComposeSearch = { found: {}, warnings: [], pinned: [], ports: [] };

/** Throws OrchError if the job would leave Compose's data behind, or cannot take it over. */
export async function searchCompose(put: Put, wish: Wish, cluster: Asked): Promise<ComposeSearch> {
  const { spec } = put;
  if (wish.takeOver) requireWish(put, wish, cluster);
  const hasContainers = spec.services.some(({ image }) => image !== null);
  if (!wish.takeOver && (wish.ignoreCompose || !hasContainers)) return NOTHING;
  const query = { kind: "compose-search", job: spec.name, volumes: [...dataNames(spec)] } as const;
  const nodes = nodesSchema.parse((await cluster.read(query)).body);
  if (nodes === null)
    return wish.takeOver
      ? { ...NOTHING, found: { compose: { isTakeOver: true, projects: [] } } }
      : NOTHING;
  // A plain start must not wait for a node that has nothing of this name.
  const asked = nodes.filter(
    ({ names, hasVolume, isReady }) =>
      wish.takeOver || names.includes(spec.name) || (hasVolume && isReady),
  );
  const ready = asked.filter(({ isReady }) => isReady);
  const answers = await cluster.inspector.lookForCompose(ready, spec.name, cluster.left());
  const silent = asked.filter(({ id }) => !answers.has(id));
  const holders = nodes.filter(({ id }) => {
    const { containers = [], volumes = [] } = answers.get(id) ?? {};
    return containers.length + volumes.length > 0;
  });
  // A worker could claim any project, to attract a job or to keep it from starting.
  const counted = wish.takeOver
    ? [chosenNode(spec.name, wish.takeOver.node ?? null, { nodes, holders, silent })]
    : holders.filter(({ isWorker }) => !isWorker);
  const projects = counted.map(({ id }) =>
    Object.assign({ containers: [], volumes: [], node: id }, answers.get(id)),
  );
  const found =
    projects.length === 0 ? {} : { compose: { isTakeOver: Boolean(wish.takeOver), projects } };
  if (projects.length > 0) await requirePlan({ ...put, ...found }, cluster);
  const ports = counted.flatMap(({ id, name: node }) =>
    (answers.get(id)?.containers ?? []).flatMap((each) =>
      each.ports.map((port) => ({ node, port, isFreed: Boolean(wish.takeOver) })),
    ),
  );
  if (wish.takeOver) {
    const pairs = projects.flatMap((project) => pairsOf(spec, project));
    return {
      found,
      ports,
      warnings: portWarnings(put, ports),
      pinned: pairs.map(({ service }) => service.name),
    };
  }
  const runs = ({ id }: Node): boolean =>
    answers.get(id)?.containers.some((c) => c.isRunning) === true;
  const named = holders.filter((node) => node.isWorker || runs(node));
  const others = otherProjects(spec.name, nodes);
  return { found, ports, warnings: [...warningsOf(put, named, silent), ...others], pinned: [] };
}

function requireWish(put: Put, wish: Wish, { token }: Asked): void {
  if (token !== null && token.role !== "admin")
    throw new OrchError(roleFault(token, "take a Compose project over"));
  if (wish.ignoreCompose || put.only !== undefined) {
    const hint = "Leave out --only and --ignore-compose.";
    throw new OrchError(fault("invalid", "A take-over is always of the whole project", hint));
  }
}

function chosenNode(
  job: string,
  name: string | null,
  { nodes, holders, silent }: Readonly<Record<"nodes" | "holders" | "silent", readonly Node[]>>,
): Node {
  const fitting = holders.filter((node) => (name === null ? !node.isWorker : node.name === name));
  if (fitting[0] !== undefined && fitting.length === 1) return fitting[0];
  if (name === null && holders.length > 0) {
    const message = `The Compose project ${job} is on ${namesOf(holders)}`;
    const hint =
      "Name the node with --from NODE. That is needed if there are several, or for a worker.";
    throw new OrchError(fault("conflict", message, hint, { job }));
  }
  const unasked = silent.length === 0 ? "" : `, but ${namesOf(silent)} could not be asked`;
  const message = `${name === null ? "No node has a" : `Node ${name} has no`} Compose project ${job}${unasked}`;
  const hint =
    otherProjects(job, nodes)[0]?.hint ??
    "`docker compose ls --all` shows the projects of a server. Give the job that name with --name.";
  throw new OrchError(fault("not-found", message, hint, { job }));
}

/** The core's refusal says more than a taken port. And no site stops for a job without room. */
async function requirePlan(command: Put, cluster: Asked): Promise<void> {
  const { steps } = previewSchema.parse((await cluster.read({ kind: "job-plan", command })).body);
  const waiting = steps.find(({ action }) => action === "wait");
  if (waiting === undefined || command.compose?.isTakeOver !== true) return;
  const message = `Cannot take ${command.spec.name} over, because ${waiting.slot} would not start: ${waiting.message}`;
  throw new OrchError(
    fault("cannot-place", message, "Compose goes on. Correct that, and try again."),
  );
}

function warningsOf(
  { spec }: Put,
  holders: readonly Node[],
  silent: readonly Node[],
): ProblemView[] {
  const hint = (node: Node): string =>
    `To move it with its data, use --take-over${node.isWorker ? ` --from ${node.name}` : ""} instead.`;
  const found = holders.map((node) =>
    problemAt("", `Docker Compose has the project ${spec.name} on ${node.name} too`, hint(node)),
  );
  if (silent.length === 0) return found;
  const message = `${namesOf(silent)} could not be asked for a Compose project ${spec.name}, so the job may start without its data`;
  const later = `To move the project later, run \`orch down ${spec.name}\`, and then add --take-over.`;
  return [...found, problemAt("", message, later)];
}

/** Finds the projects that `docker compose -p` has named otherwise than their folder. */
function otherProjects(job: string, nodes: readonly Node[]): readonly ProblemView[] {
  return nodes.flatMap(({ name: node, names }) =>
    names
      .filter((name) => name !== job)
      .map((name) =>
        problemAt(
          "",
          `Docker Compose has the project ${name} in a folder ${job} on ${node}, and the job ${job} does not get its volumes`,
          `To move that project with its data, use --name ${name} --take-over instead.`,
        ),
      ),
  );
}

function portWarnings({ spec }: Put, ports: ComposePorts): readonly ProblemView[] {
  const own = spec.services.flatMap((each) => each.ports.map((p) => `${p.host}/${p.protocol}`));
  const closed = new Set(ports.map(({ port }) => port)).difference(new Set(own));
  if (closed.size === 0) return [];
  const message = `Compose publishes ${someInWords([...closed])}, but the job does not`;
  return [problemAt("", message, "If clients use it, name it under `ports`.")];
}

function namesOf(nodes: readonly Node[]): string {
  return someInWords(nodes.map(({ name }) => name).toSorted());
}
