import { z } from "zod";
import { countSchema, nodeIdSchema } from "../ids.ts";
import { buildRecordSchema } from "../services/image.ts";
import { since } from "../levels.ts";
import { kindProblems } from "./kind-rules.ts";
import { duplicateOf, nameSchema, serviceNameSchema, serviceSchema } from "../services/service.ts";
import { rolloutSchema, stepFailureSchema, undoneSchema } from "./rollout.ts";
import type { DataOf } from "../data-of.ts";
import { confinementSchema, pathSchema } from "../services/mount.ts";
import { comparisonSchema } from "./comparison.ts";
import { keptPortSchema } from "../overlay/overlay.ts";

export const MAX_SERVICES = 1000;

type Service = DataOf<typeof serviceSchema>;

/** A job as a user submits it. */
export const jobSpecSchema = z
  .strictObject({
    name: nameSchema,
    services: z.array(serviceSchema).min(1).max(MAX_SERVICES),
  })
  .superRefine(({ services }, context) => {
    for (const { path, message } of jobProblems(services))
      context.addIssue({ code: "custom", path: ["services", ...path], message });
  });

/** Some services of a job. They may depend on services that are left out. */
export const jobPartSchema = z.object({ name: nameSchema, services: z.array(serviceSchema) });

interface JobProblem {
  /** Begins with the index of a service. Empty if the problem concerns several. */
  readonly path: readonly (string | number)[];
  readonly message: string;
}

/** Returns why services that are valid by themselves cannot be in one job. */
export function jobProblems(services: readonly Service[]): readonly JobProblem[] {
  const problems: JobProblem[] = [];
  // Services find each other through DNS, which ignores case.
  const index = duplicateOf(services.map(({ name }) => name.toLowerCase()));
  if (index !== null) {
    const message = "must differ from the names of the other services, also without regard to case";
    problems.push({ path: [index, "name"], message });
  }
  if (duplicateOf(hostPorts(services)) !== null)
    problems.push({ path: [], message: "must not publish a host port twice" });
  for (const [service, message] of kindProblems(services))
    problems.push({ path: [service], message });
  for (const { service, dependency, message } of dependencyProblems(services))
    problems.push({ path: [service, "dependsOn", dependency], message });
  return problems;
}

interface DependingService {
  readonly name: string;
  readonly dependsOn: readonly { readonly service: string; readonly isRequired: boolean }[];
}

/** A problem with one dependency: the indices of the service and of its dependency. */
export interface DependencyProblem {
  readonly service: number;
  readonly dependency: number;
  readonly message: string;
}

/**
 * Returns the problems with dependencies between services: each dependency on a missing service,
 * and at most one cycle.
 */
export function dependencyProblems(
  services: readonly DependingService[],
): readonly DependencyProblem[] {
  if (services.every(({ dependsOn }) => dependsOn.length === 0)) return [];
  const names = new Set(services.map(({ name }) => name));
  const problems = services.flatMap(({ dependsOn }, service) =>
    dependsOn.flatMap((each, dependency) => {
      if (names.has(each.service) || !each.isRequired) return [];
      const message = `there is no service "${each.service}"`;
      return [{ service, dependency, message }];
    }),
  );
  const circle = circleOf(services);
  const [first, second] = circle;
  const service = services.findIndex(({ name }) => name === first);
  const dependency = services[service]?.dependsOn.findIndex((each) => each.service === second);
  if (dependency === undefined) return problems;
  const message = `these services wait for each other: ${[...circle, first].join(" → ")}`;
  return [...problems, { service, dependency, message }];
}

/** Returns the names of services that wait for each other in a circle. Empty if there are none. */
function circleOf(services: readonly DependingService[]): readonly string[] {
  const left = new Map(services.map((service) => [service.name, service.dependsOn]));
  const next = (name: string): string | undefined =>
    left.get(name)?.find(({ service }) => left.has(service))?.service;
  // A service that waits for no remaining service is not in a cycle, so remove it. Then check the
  // services that waited for it again.
  const waiting = new Map<string, string[]>();
  const free = services.map(({ name }) => name);
  for (const name of free) {
    const other = next(name);
    if (other !== undefined) waiting.set(other, [...(waiting.get(other) ?? []), name]);
    else if (left.delete(name)) free.push(...(waiting.get(name) ?? []));
  }
  const way: string[] = [];
  let [at] = left.keys();
  while (at !== undefined && !way.includes(at)) {
    way.push(at);
    at = next(at);
  }
  return at === undefined ? [] : way.slice(way.indexOf(at));
}

/** Several services may have the same port with the mode `host`, so such a port comes only once. */
function hostPorts(services: readonly Service[]): readonly string[] {
  const namesOf = (ports: Service["ports"], wanted: "host" | undefined): readonly string[] => {
    const named = ports.filter(({ host, mode }) => host !== null && mode === wanted);
    return [...new Set(named.map(({ host, protocol }) => `${host}/${protocol}`))];
  };
  const all = services.flatMap(({ ports }) => ports);
  return [...services.flatMap(({ ports }) => namesOf(ports, undefined)), ...namesOf(all, "host")];
}

/**
 * Where a job came from. A client that guesses a job's name also sends this, so that the guess can
 * only update a job from the same place.
 */
export const originSchema = z.discriminatedUnion("kind", [
  z.strictObject({
    kind: z.literal("file"),
    /** A unique id of the machine that has the file. */
    machine: z.string().min(1).max(100),
    /** The name of the machine, which need not be unique. It is only shown to users. */
    host: z.string().max(255),
    /** The absolute path of the file, with the real path of its folder. */
    path: z.string().min(1).max(4_096),
  }),
  /** The job has no file, only an image. */
  z.strictObject({ kind: z.literal("image") }),
  /** A client of the Docker API created the job, so it keeps Swarm's meaning. */
  since(5, z.strictObject({ kind: z.literal("docker-api") })),
]);

/** The most paths of a job that are searched for, and the most nodes that a path may prefer. */
export const MAX_FOUND_PATHS = 100;
export const MAX_PATH_NODES = 50;

/** What the nodes said about an absolute path when its job was submitted. */
export const foundPathSchema = z.object({
  path: pathSchema,
  /**
   * `content`: only `nodes` have files there. `empty`: only they have the path, without files.
   * `shared`: all nodes have it on a network file system. `none`: no node is better than another.
   */
  kind: z.enum(["content", "empty", "shared", "none"]),
  nodes: z.array(nodeIdSchema).max(MAX_PATH_NODES),
});
export const foundPathsSchema = z.array(foundPathSchema).max(MAX_FOUND_PATHS).optional();

/** A job in the replicated state. */
export const jobSchema = z.object({
  name: nameSchema,
  version: countSchema,
  spec: jobSpecSchema,
  /** Where the present version came from. Null if the client did not say it. */
  origin: originSchema.nullable(),
  /**
   * The services that the user stopped. If the whole job is stopped, these are all its services.
   */
  stopped: z.array(serviceNameSchema),
  /** Whether the job is being removed. All its services are stopped then. */
  removing: z.boolean(),
  /**
   * For each service, the version of the job in which the service last changed. Tasks of an older
   * version are replaced.
   */
  serviceVersions: z.record(serviceNameSchema, countSchema),
  /** See `retryVersion`. Absent if the last version that a user made was for the whole job. */
  retryVersions: z.record(serviceNameSchema, countSchema).optional(),
  /** The services that were removed one by one. Their tasks are older than `version`. */
  removed: z.array(z.object({ service: serviceNameSchema, version: countSchema })).optional(),
  /** The last rollout of each service that had one. */
  rollouts: z.array(rolloutSchema).optional(),
  comparison: since(5, comparisonSchema.optional()),
  /** See `hasFailedStep`. */
  failedSteps: z.array(stepFailureSchema).optional(),
  /** For each service that awaits steps, the last version in which they had let it start. */
  clearedVersions: z.record(serviceNameSchema, countSchema).optional(),
  /** The last automatic rollback since a file was submitted, with the `version` that it made. */
  undone: undoneSchema.extend({ version: countSchema }).optional(),
  /** When each service with the pull policy `refresh` last took its digest from the registry. */
  refreshed: z.array(z.object({ service: serviceNameSchema, atMs: countSchema })).optional(),
  createdAtMs: countSchema,
  updatedAtMs: countSchema,
  modifiedIndex: countSchema,
  foundPaths: foundPathsSchema,
  /** The last builds of each service, the oldest first. */
  builds: z.array(buildRecordSchema).optional(),
  /** Set if it is a clone that verifies the backup of this job, and so has that job's data. */
  verifies: nameSchema.optional(),
  /** Set if its tasks must follow no link in its home. See state/jobs/home.ts. */
  confinement: confinementSchema.optional(),
  /** Tasks from before this log index belong to an earlier job with the same name. */
  createdIndex: countSchema.optional(),
  /** See state/ports/kept-ports.ts. */
  keptPorts: since(5, z.array(keptPortSchema).optional()),
  /** Set if it was last submitted before the cluster rose to level 5, whose defaults differ. */
  hasEarlierDefaults: since(5, z.literal(true).optional()),
  /** Where tied services begin: the node of `orch run`, or theirs from before a rename. */
  caller: since(5, nodeIdSchema.optional()),
});

/**
 * A job in a snapshot. Its services are numbers, because the snapshot contains each service
 * separately.
 */
export const jobRowSchema = jobSchema.extend({
  spec: z.object({ name: nameSchema, services: z.array(countSchema) }),
});

/**
 * The version of a job or config that is restored from a backup. Every later change adds one to it,
 * and numbers above 2^53 would not be exact. The limit is far below that.
 */
export const restoredVersionSchema = countSchema.min(1).max(1_000_000_000_000);
