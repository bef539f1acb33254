import { hash } from "node:crypto";
import { z } from "zod";
import { dataNames } from "../../../state/tasks/volume.ts";
import type { ComposePorts } from "./ingress-checks.ts";
import { problemAt, type ProblemView } from "../../../contract/common.ts";
import { previewSchema } from "../../../contract/jobs/history.ts";
import type { JobSubmission } from "../../../contract/jobs/submission.ts";
import type { ComposeFilesView } from "../../../contract/jobs/take-over.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { listInWords, sentences, someInWords } from "../../../lib/words.ts";
import { composeProjectSchema } from "../../../state/schemas/data/take-over.ts";
import type { JobContent } from "../../../state/spec.ts";
import { refuseDifferences } from "../../../state/take-over/differences.ts";
import type { ComposeAnswer, LookForCompose } from "../../features/volumes/compose-looks.ts";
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
export async function searchCompose(
  put: Put,
  wish: Wish,
  cluster: Asked,
  { featureLevel, contents }: { featureLevel: number; contents: readonly JobContent[] },
): Promise<ComposeSearch> {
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
  const wants = wish.takeOver && featureLevel >= 5 && ({ wants: "observation" } as const);
  const { answers, silent, holders } = await ask(asked, { name: spec.name, ...wants }, cluster);
  // A worker could claim any project, to attract a job or to keep it from starting.
  const counted = wish.takeOver
    ? [chosenNode(spec.name, wish.takeOver.node ?? null, { nodes, holders, silent })]
    : holders.filter(({ isWorker }) => !isWorker);
  // Parsing leaves the observation out.
  const projects = counted.map(({ id }) =>
    Object.assign(composeProjectSchema.parse(answers.get(id)), { node: id }),
  );
  const found =
    projects.length === 0 ? {} : { compose: { isTakeOver: Boolean(wish.takeOver), projects } };
  const [[project], [home]] = [projects, counted];
  const observation = answers.get(home?.id ?? "")?.observation;
  try {
    if (project) await requirePlan({ ...put, ...found }, cluster);
    const refusal =
      project && observation && refuseDifferences(spec, project, observation, digestsOf(contents));
    if (refusal) throw new OrchError(refusal);
  } catch (error) {
    const [cause, files] = [faultOf(error), observation?.source.composeFiles ?? []];
    if (cause.code !== "conflict" || files.length === 0) throw error;
    const origin = `Compose has read ${listInWords(files)} on ${home?.name}, which \`orch job fetch ${spec.name}\` brings here`;
    throw new OrchError({ ...cause, hint: sentences(cause.hint, origin) }, error);
  }
  const ports = counted.flatMap(({ id, name: node }) =>
    (answers.get(id)?.containers ?? []).flatMap((each) =>
      each.ports.map((port) => ({ node, port, isFreed: Boolean(wish.takeOver) })),
    ),
  );
  if (wish.takeOver) {
    const pairs = project ? pairsOf(spec, project) : [];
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

/** Throws OrchError unless exactly one node has the project, and can read its Compose files. */
export async function fetchComposeFiles(
  name: string,
  from: string | null,
  cluster: Asked,
): Promise<ComposeFilesView> {
  const query = { kind: "compose-search", job: name, volumes: [] } as const;
  const nodes = nodesSchema.parse((await cluster.read(query)).body);
  if (nodes === null) {
    const hint = `\`orch job export ${name}\` prints its Compose file.`;
    throw new OrchError(fault("conflict", `${name} is a job already`, hint, { job: name }));
  }
  const { answers, ...found } = await ask(nodes, { name, wants: "files" }, cluster);
  const node = chosenNode(name, from, { nodes, ...found });
  const { composeFiles = [], envFiles = [], files = [] } = answers.get(node.id)?.files ?? {};
  const lacking = composeFiles.filter((path) => !files.some((file) => file.path === path));
  if (composeFiles.length > 0 && lacking.length === 0)
    return { nodeName: node.name, composeFiles, envFiles, files };
  const message = `Node ${node.name} cannot read ${listInWords(lacking) || "the files"} of the project ${name}`;
  const hint =
    "`docker compose ls --all` shows where they were. Copy them yourself, with their `.env`.";
  throw new OrchError(fault("not-found", message, hint, { job: name }));
}

interface Answers extends Readonly<Record<"holders" | "silent", readonly Node[]>> {
  readonly answers: ReadonlyMap<string, ComposeAnswer>;
}

async function ask(
  nodes: readonly Node[],
  question: Parameters<LookForCompose>[1],
  cluster: Asked,
): Promise<Answers> {
  const ready = nodes.filter(({ isReady }) => isReady);
  const answers = await cluster.inspector.lookForCompose(ready, question, cluster.left());
  const holders = nodes.filter(({ id }) => {
    const { containers = [], volumes = [] } = answers.get(id) ?? {};
    return containers.length + volumes.length > 0;
  });
  return { answers, holders, silent: nodes.filter(({ id }) => !answers.has(id)) };
}

function digestsOf(contents: readonly JobContent[]): ReadonlyMap<string, string> {
  return new Map(
    contents.map(({ name, data }) => [name, hash("sha256", Buffer.from(data, "base64url"))]),
  );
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
