import { z } from "zod";
import { problemAt, problemSchema, type ProblemView } from "../../../contract/common.ts";
import { someInWords } from "../../../lib/words.ts";
import type { CommandOf } from "../../../state/command.ts";
import { type FoundPath, searchedMounts } from "../../../state/jobs/host-paths.ts";
import { nodeIdSchema } from "../../../state/schemas/ids.ts";
import { MAX_PATH_NODES } from "../../../state/schemas/jobs/job.ts";
import type { JobSpec } from "../../../state/spec.ts";
import type { PathLook } from "../../features/volumes/path-looks.ts";
import type { Cluster } from "../call.ts";

/* Asks the nodes for the absolute paths of a job that is submitted. See decision 0031. */

const searchSchema = z.object({
  nodes: z.array(
    z.object({
      id: nodeIdSchema,
      name: z.string(),
      liveness: z.string(),
      role: z.string().optional(),
    }),
  ),
  paths: z.array(
    z.object({
      path: z.string(),
      service: z.string(),
      isWritten: z.boolean(),
      isNew: z.boolean(),
      replicas: z.int(),
      excluded: z.array(z.int()),
      known: z.array(nodeIdSchema),
    }),
  ),
});
type Search = z.infer<typeof searchSchema>;
type Wanted = Search["paths"][number];
type Seen = Search["nodes"][number] & PathLook;

interface Asked extends Pick<Cluster, "read" | "left"> {
  readonly inspector: Pick<Cluster["inspector"], "lookAtPaths">;
}

interface PathResult {
  /** The field of the command. */
  readonly found: Pick<CommandOf<"job-put">, "paths">;
  readonly warnings: readonly ProblemView[];
}

const NOTHING: PathResult = { found: {}, warnings: [] };
const UNSEEN: PathLook = { kind: "unknown", identity: "", isOnNetwork: false };
const PIN = "Choose the node with a constraint, such as `node.hostname == NAME`.";

/**
 * Finds the nodes that have the job's paths, and warns if the job may start without its files.
 * `command` is what would submit the job. Never throws, because a job runs without a search too.
 */
export async function searchPaths(
  command: CommandOf<"job-put">,
  cluster: Asked,
): Promise<PathResult> {
  const { nodes, paths } = await readSearch(command.spec, cluster);
  if (paths.length === 0) return NOTHING;
  const excluded = paths.map((wanted) => new Set(wanted.excluded));
  const looks = await cluster.inspector.lookAtPaths(
    nodes.filter(({ liveness }, n) => liveness === "ready" && excluded.some((set) => !set.has(n))),
    paths.map(({ path }) => path),
    cluster.left(),
  );
  const results = paths.map((wanted, p) => {
    const allowed = nodes.filter((_, n) => excluded[p]?.has(n) !== true);
    const said = allowed.map((node) => ({ ...node, ...(looks.get(node.id)?.[p] ?? UNSEEN) }));
    return { wanted, said, seen: credited(wanted, said) };
  });
  const found = { paths: results.flatMap(({ wanted, seen }) => entryOf(wanted, seen) ?? []) };
  const mayMiss =
    command.spec.services.length > 1 || found.paths.some(({ kind }) => kind === "content");
  const fresh = results.filter(({ wanted }) => wanted.isNew);
  const warnings = [
    ...fresh.flatMap(({ wanted, seen }) => ambiguity(wanted, seen) ?? []),
    ...fresh.flatMap(({ wanted, said, seen }) => onlyOnWorkers(wanted, said, seen) ?? []),
    ...silence(fresh),
    ...(mayMiss ? await planWarnings({ ...command, ...found }, cluster) : []),
  ];
  return { found, warnings };
}

async function readSearch(spec: JobSpec, cluster: Asked): Promise<Search> {
  const none = { nodes: [], paths: [] };
  if (spec.services.every((service) => searchedMounts(service).length === 0)) return none;
  // The write reports a fault of this query again.
  const reply = await cluster.read({ kind: "path-search", spec }).catch(() => null);
  return reply === null ? none : searchSchema.parse(reply.body);
}

/** A worker could claim any path to attract its tasks. It keeps what it had as a full member. */
function credited({ known }: Wanted, said: readonly Seen[]): readonly Seen[] {
  if (new Set(said.map(({ kind }) => kind)).size === 1) return said;
  return said.map((each) =>
    each.role !== "worker" || each.kind === "unknown" || known.includes(each.id)
      ? each
      : { ...each, kind: "missing" },
  );
}

function onlyOnWorkers(
  { path, service }: Wanted,
  said: readonly Seen[],
  seen: readonly Seen[],
): ProblemView | null {
  const holders = said.filter(({ kind }) => kind === "content");
  if (holders.length === 0 || seen.some(({ kind }) => kind === "content")) return null;
  const message = `${path} has files on ${namesOf(holders)}, but a worker's files attract no task, so the service may start without them`;
  return warning(`services.${service}`, message, PIN);
}

/** Null if the entry of the last search must stay, because one of its nodes is silent now. */
function entryOf({ path, known }: Wanted, seen: readonly Seen[]): FoundPath | null {
  if (seen.some(({ id, kind }) => kind === "unknown" && known.includes(id))) return null;
  const answers = seen.filter(({ kind }) => kind !== "unknown");
  if (answers.length > 1 && answers.every(({ isOnNetwork }) => isOnNetwork))
    return { path, kind: "shared", nodes: [] };
  const kind = seen.some((each) => each.kind === "content") ? "content" : "empty";
  const nodes = seen.filter((each) => each.kind === kind).map(({ id }) => id);
  const isChoice = nodes.length > 0 && nodes.length < seen.length;
  return isChoice && nodes.length <= MAX_PATH_NODES
    ? { path, kind, nodes }
    : { path, kind: "none", nodes: [] };
}

function ambiguity(wanted: Wanted, seen: readonly Seen[]): ProblemView | null {
  const holders = seen.filter(({ kind }) => kind === "content");
  const copies = new Set(holders.map(({ identity }) => identity)).size;
  // What all nodes have and nobody writes belongs to the machines, or was put on each of them.
  const isEverywhere = seen.every(({ kind }) => kind === "content" || kind === "unknown");
  if (copies <= wanted.replicas || (isEverywhere && !wanted.isWritten)) return null;
  const message = `${wanted.path} has files on ${namesOf(holders)}, and the service may get any of them`;
  return warning(`services.${wanted.service}`, message, PIN);
}

function silence(
  results: readonly { readonly wanted: Wanted; readonly seen: readonly Seen[] }[],
): readonly ProblemView[] {
  const open = results.filter(({ seen }) => seen.some(({ kind }) => kind === "unknown"));
  const [first] = open;
  if (first === undefined) return [];
  const silent = open.flatMap(({ seen }) => seen.filter(({ kind }) => kind === "unknown"));
  const more = open.length === 1 ? "" : " and other paths";
  const message = `${namesOf(silent)} could not be asked for ${first.wanted.path}${more}, so a service may start without its files`;
  return [warning("", message, PIN)];
}

async function planWarnings(
  command: CommandOf<"job-put">,
  cluster: Asked,
): Promise<readonly ProblemView[]> {
  const reply = await cluster.read({ kind: "job-plan", command }).catch(() => null);
  const plan = z.object({ pathWarnings: z.array(problemSchema) }).safeParse(reply?.body);
  return plan.data?.pathWarnings ?? [];
}

function namesOf(nodes: readonly Seen[]): string {
  return someInWords([...new Set(nodes.map(({ name }) => name))].toSorted());
}

function warning(path: string, message: string, hint: string): ProblemView {
  return problemAt(path, message, hint);
}
