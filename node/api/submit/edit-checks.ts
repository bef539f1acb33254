import { z } from "zod";
import { problemAt, type ProblemView } from "../../../contract/common.ts";
import { fault, faultOf, messageOf, OrchError } from "../../../lib/errors.ts";
import type { CommandOf } from "../../../state/command.ts";
import { isChosen } from "../../../state/services/chosen.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { CONFLICT_HINT, isSeeded, type Seed, sourcesIn } from "../../../state/tasks/seeds.ts";
import { dataHome, pathName } from "../../../state/tasks/volume.ts";
import type { Cluster } from "../call.ts";
import { mirrorPath } from "../../../state/data/mirror-sets.ts";
import type { EditsAsked } from "../../features/artifacts/edits/request.ts";

/* Asks the nodes what the edits of a submission would change. See decision 0149. */

const recordsSchema = z.array(
  z.object({
    name: z.string(),
    node: z.string(),
    nodeName: z.string(),
    isUsed: z.boolean(),
    mirrorSet: z.string().optional(),
  }),
);

type Put = CommandOf<"job-put">;

interface Asked extends Pick<Cluster, "read" | "left"> {
  readonly inspector: Pick<Cluster["inspector"], "askEdits">;
}

/**
 * Gives a seed a new edition where it changes what a service mounts. `present` are the services
 * that the job has. Throws OrchError `conflict` if an edit would overwrite what a task has written.
 */
export async function checkEdits(
  put: Put,
  present: readonly ServiceSpec[],
  { use, overwrites }: { readonly use: "plan" | "run"; readonly overwrites: boolean },
  cluster: Asked,
): Promise<{ readonly command: Put; readonly warnings: readonly ProblemView[] }> {
  const job = put.spec.name;
  const mode = use === "run" && overwrites ? "overwrite" : use;
  const due = put.spec.services
    .filter(({ name }) => isChosen(put.only, name))
    .flatMap(usersOf)
    .filter(
      ({ name, seed }) =>
        overwrites || earlierOf(present, name, seed)?.fingerprint !== seed.fingerprint,
    );
  const volumes = due.length === 0 ? null : await cluster.read({ kind: "volumes", volume: null });
  const records = recordsSchema.parse(volumes?.body ?? []);
  const [edited, warnings] = [new Set<Seed>(), new Array<ProblemView>()];
  let permitted: Promise<unknown> | undefined;
  for (const [path, after] of Map.groupBy(due, ({ seed }) => seed.path)) {
    const record = records.find(({ name }) => isSeeded(name, { path: pathName(job, path) }));
    if (record === undefined || after[0] === undefined) continue;
    // A token must not learn anything about a path, or mark it, unless it may submit this job.
    await (permitted ??= cluster.read({ kind: "job-plan", command: put }));
    const { seed, name: service } = after[0];
    const before = present.flatMap(usersOf).filter((user) => user.seed.path === path);
    const node = { id: record.node, name: record.nodeName };
    const inSet = userIn.bind(null, record.mirrorSet);
    const users = { before: before.map(inSet), after: after.map(inSet) };
    const asked = { kind: "edits", job, seed: inSet(after[0]).seed, ...users, mode } as const;
    const { changed, conflict } = await cluster.inspector.askEdits
      .one(node, asked, AbortSignal.timeout(Math.ceil(cluster.left() * 0.8)))
      .catch((error: unknown) => {
        if (mode === "plan" || !record.isUsed)
          return { changed: after.map(({ name }) => name), conflict: null };
        const message = `${seed.source} cannot be compared with its files on ${node.name}: ${messageOf(error)}`;
        const later = "Try again when that node is up, or deploy the other services with --only.";
        const hint = faultOf(error).code === "conflict" ? faultOf(error).hint : later;
        throw new OrchError(fault("conflict", message, hint, { job }), error);
      });
    for (const user of after) if (changed.includes(user.name)) edited.add(user.seed);
    if (conflict === null) continue;
    const message = `${seed.source} cannot be updated in ${path} on ${node.name}, because ${conflict}`;
    if (!overwrites) throw new OrchError(fault("conflict", message, CONFLICT_HINT, { job }));
    const hint = `${node.name} keeps its versions in ${dataHome(".orch-sent")}/replaced/${job}.`;
    warnings.push(problemAt(`services.${service}.volumes`, `in ${seed.source}, ${conflict}`, hint));
  }
  const services = withEditions(put.spec.services, present, edited);
  return { command: { ...put, spec: { ...put.spec, services } }, warnings };
}

function usersOf(service: ServiceSpec): EditsAsked["after"] {
  const { name, seeds = [] } = service;
  return seeds.map((seed) => ({ name, seed, sources: [...sourcesIn(seed, service)] }));
}

function earlierOf(
  present: readonly ServiceSpec[],
  service: string,
  { path }: Seed,
): Seed | undefined {
  return present.find(({ name }) => name === service)?.seeds?.find((seed) => seed.path === path);
}

function withEditions(
  services: readonly ServiceSpec[],
  present: readonly ServiceSpec[],
  edited: ReadonlySet<Seed>,
): readonly ServiceSpec[] {
  const mounted = new Set(
    services.flatMap(({ volumes }) => volumes.flatMap((v) => (v.kind === "bind" ? v.source : []))),
  );
  return services.map((service): ServiceSpec => {
    const sent = (service.seeds ?? []).map((seed): Seed => {
      const { edition: _given, ...rest } = seed;
      const edition = edited.has(seed)
        ? seed.fingerprint
        : earlierOf(present, service.name, seed)?.edition;
      return edition === undefined ? rest : { ...rest, edition };
    });
    // A sender without files for a path, such as one on the node itself, leaves it as it is.
    const kept = (present.find(({ name }) => name === service.name)?.seeds ?? []).filter(
      (old) =>
        mounted.has(old.path) &&
        sourcesIn(old, service).length > 0 &&
        !sent.some((seed) => isSeeded(old.path, seed) || isSeeded(seed.path, old)),
    );
    const seeds = [...sent, ...kept];
    return seeds.length === 0 ? service : { ...service, seeds };
  });
}

/** Returns the user of a path with the paths that its node has, which differ in a mirror set. */
function userIn(set: string | undefined, user: EditsAsked["after"][number]): typeof user {
  if (set === undefined) return user;
  const seed = { ...user.seed, path: mirrorPath(set, user.seed.path) };
  return { ...user, seed, sources: user.sources.map((path) => mirrorPath(set, path)) };
}
