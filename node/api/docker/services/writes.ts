import { z } from "zod";
import { faultOf } from "../../../../lib/errors.ts";
import { portKey } from "../../../../state/jobs/allocation.ts";
import { portsOfJob, portsOfService } from "../../../../state/indexes.ts";
import { networkKeys } from "../../../../state/overlay/networks.ts";
import { serviceSchema } from "../../../../state/schemas/services/service.ts";
import { hasSameTasks } from "../../../../state/services/service-change.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { swarmServiceId } from "../../../../state/swarm/ids.ts";
import { swarmServiceName } from "../../../../state/swarm/names.ts";
import type { UserCommand } from "../../../core/request.ts";
import type { Cluster } from "../../call.ts";
import { serviceEntries, type ServiceEntry, servicesIn } from "../catalog.ts";
import {
  type DockerCall,
  type DockerRequest,
  type Endpoint,
  ok,
  type Question,
  type Reply,
} from "../endpoint.ts";
import { dockerError, outOfSequence, rpcError } from "../../../../compose/swarm/errors.ts";
import { nameTerm } from "../search.ts";
import { versionOf } from "../select.ts";
import { withName } from "../../../../compose/swarm/names.ts";
import { knownMinor } from "../../../../compose/swarm/newer-fields.ts";
import { readSpec } from "../../../../compose/swarm/read.ts";
import { lookupWithLogin, sealLogin } from "./registry-auth.ts";
import { apparentSpec, isStopped, type Scene, sceneOf } from "./scene.ts";
import { endpointPorts } from "./service-shape.ts";
import { admitJob } from "../../submit/admission.ts";
import { enginesWarning } from "../../submit/engines-warning.ts";
import { reclaimPorts } from "../../submit/ingress-checks.ts";
import { type JobService } from "../../../../state/jobs/service-index.ts";

/** A request as the state understands it. */
interface Draft {
  readonly job: string;
  readonly service: ServiceSpec;
  readonly ifIndex: number;
  readonly ifNetworks: readonly string[];
  readonly warnings: readonly string[];
  readonly hasNewTasks: boolean;
  readonly staysStopped: boolean;
}

const draftSchema: z.ZodType<Draft> = z.object({
  job: z.string(),
  service: serviceSchema,
  ifIndex: z.int(),
  ifNetworks: z.array(z.string()),
  warnings: z.array(z.string()),
  hasNewTasks: z.boolean(),
  staysStopped: z.boolean(),
});

const updateSchema = z.object({ body: z.unknown(), minor: z.int() });
const writtenSchema = z.object({ version: z.int() });

const CREATION: Question<Draft> = {
  name: "service-creation",
  schema: draftSchema,
  answer: ({ state }, _, body) => {
    const scene = sceneOf(state);
    const { job, service, warnings } = readSpec(scene.references, body, null);
    const name = swarmServiceName(job, service);
    requireOwnPorts(scene, service, null);
    if (
      serviceEntries(state, [nameTerm(name)]).some(
        (other) => other.name.toLowerCase() === name.toLowerCase(),
      )
    )
      throw rpcError(
        "AlreadyExists",
        `name conflicts with an existing object: service ${name} already exists`,
      );
    const ifNetworks = createdNetworks(scene, job, service);
    return [
      { job, service, warnings, ifNetworks, ifIndex: 0, hasNewTasks: true, staysStopped: false },
    ];
  },
};

const UPDATE: Question<Draft> = {
  name: "service-update",
  schema: draftSchema,
  answer: ({ state }, request, input) => {
    const { body, minor } = updateSchema.parse(input);
    const scene = sceneOf(state);
    const ifIndex = versionOf(request, "service");
    const old = scene.pick(request.id);
    const job = old.job.name;
    if (old.record.modifiedIndex !== ifIndex) throw outOfSequence();
    checkAuthSource(request, old);
    const apparent = apparentSpec(old);
    const { service: asked, warnings: remarks } = isRollback(request)
      ? { service: old.record.previous, warnings: [] }
      : readSpec(scene.references, body, { job, spec: apparent, minor });
    if (asked === null)
      throw rpcError("FailedPrecondition", `service ${old.id} does not have a previous spec`);
    // Tools such as shepherd update each service, and only a replicated one can show a count of 0.
    const needsForce =
      isStopped(old) &&
      apparent === old.spec &&
      !isRollback(request) &&
      asked.forceUpdate === old.spec.forceUpdate;
    const staysStopped = needsForce || (apparent !== old.spec && asked.replicas === 0);
    const reminder = `${old.name} stays stopped. \`docker service update --force ${old.name}\` starts it.`;
    const warnings = [...remarks, ...(needsForce ? [reminder] : [])];
    const service = staysStopped ? { ...asked, replicas: old.spec.replicas } : asked;
    if (!staysStopped) requireOwnPorts(scene, service, old);
    const hasNewTasks = !hasSameTasks(asSubmitted(old.spec), asSubmitted(service));
    const ifNetworks = createdNetworks(scene, job, service);
    return [{ job, service, warnings, ifNetworks, ifIndex, hasNewTasks, staysStopped }];
  },
};

const identitySchema = z.object({ job: z.string(), service: z.string(), createdVersion: z.int() });

const REMOVAL: Question<z.infer<typeof identitySchema>> = {
  name: "service-removal",
  schema: identitySchema,
  answer: ({ state }, { id }) => {
    const { job, name, createdVersion } = sceneOf(state).pick(id).record;
    return [{ job, service: name, createdVersion }];
  },
};

export const SERVICE_WRITES: readonly Endpoint[] = [
  { method: "POST", path: "/services/create", questions: [CREATION], run: create },
  { method: "POST", path: "/services/{id}/update", questions: [UPDATE], run: update },
  { method: "DELETE", path: "/services/{id}", questions: [REMOVAL], run: remove },
];

async function create(call: DockerCall): Promise<Reply> {
  const body = withName(call.body, `unnamed_${crypto.randomUUID().slice(0, 8)}`);
  const draft = await call.askOne(CREATION, body);
  const { version: createdVersion, warnings } = await submit(call, draft, CREATION, body);
  const id = swarmServiceId({ job: draft.job, name: draft.service.name, createdVersion });
  return ok({ ID: id, Warnings: warnings.length > 0 ? warnings : undefined }, 201);
}

async function update(call: DockerCall): Promise<Reply> {
  const minor = knownMinor(call.request.minor, call.headers["user-agent"]);
  const input = { body: call.body, minor };
  const draft = await call.askOne(UPDATE, input);
  const { warnings } = await submit(call, draft, UPDATE, input);
  return ok({ Warnings: warnings.length > 0 ? warnings : null });
}

async function remove(call: DockerCall): Promise<Reply> {
  await write(call, { kind: "service-remove", ...(await call.askOne(REMOVAL)) }, REMOVAL);
  return { kind: "empty", status: 200 };
}

/** Admits the service as a job of its own would be, and writes it. */
async function submit(
  call: DockerCall,
  { job, service, ifIndex, ifNetworks, hasNewTasks, staysStopped, warnings }: Draft,
  question: Question<Draft>,
  input: unknown,
): Promise<{ readonly version: number; readonly warnings: readonly string[] }> {
  const cluster = readingNear(call, service);
  const goesBack = question === UPDATE && isRollback(call.request);
  const login = goesBack ? null : await sealLogin(call, service.image);
  const spec = { name: job, services: [service] };
  const alone = { spec, ifVersion: null, origin: null, isNameGuessed: false };
  const admitted = await admitJob({ kind: "job-put", ...alone }, cluster, {
    staysStopped,
    // To scale a service must not restart it, even if its tag has moved.
    resolveImages: async () =>
      hasNewTasks && !goesBack
        ? cluster.registries.resolveInSeries(spec, cluster.left(), lookupWithLogin(call))
        : { images: [], failures: [] },
  });
  const { images = [], paths } = admitted.command;
  const more = {
    ...(login && { login }),
    ...(paths && { paths }),
    ...(staysStopped && { staysStopped }),
  };
  const command: UserCommand = goesBack
    ? { kind: "service-rollback", job, service: service.name, ifIndex }
    : { kind: "service-put", job, service, ifIndex, ifNetworks, images, ...more };
  const version = await write(call, command, question, input);
  const problems = [
    ...admitted.warnings,
    ...(await reclaimPorts(spec, cluster)),
    ...(await enginesWarning(spec, cluster)),
  ];
  const texts = problems.map(({ message, hint }) => `${message}. ${hint}`);
  return { version, warnings: [...warnings, ...texts] };
}

/** Spares the checks of one service the other services of its job, which may be a thousand. */
function readingNear({ cluster }: DockerCall, near: ServiceSpec): Cluster {
  const read: Cluster["read"] = (query) =>
    cluster.read(
      query.kind === "present-spec" || query.kind === "job-spec"
        ? { kind: "present-spec", job: query.job, near }
        : query,
    );
  return { ...cluster, read };
}

/** Returns the version of the job after the command. */
async function write(
  call: DockerCall,
  command: UserCommand,
  question: Question<unknown>,
  input: unknown = call.body,
): Promise<number> {
  try {
    const { body } = await call.cluster.write(command, crypto.randomUUID());
    return writtenSchema.parse(body).version;
  } catch (error) {
    // If another client was faster, the question now throws the refusal in Swarm's words.
    if (["conflict", "invalid", "not-found"].includes(faultOf(error).code))
      await call.ask(question, input);
    throw error;
  }
}

function createdNetworks({ state }: Scene, job: string, service: ServiceSpec): readonly string[] {
  return networkKeys(job, service).filter((name) => state.networks.has(name));
}

function asSubmitted({ imagePin: _pin, overlay: _overlay, ...service }: ServiceSpec): ServiceSpec {
  return service;
}

function isRollback({ query: { rollback = "" } }: DockerRequest): boolean {
  if (!["", "none", "previous"].includes(rollback))
    throw dockerError(500, `unrecognized rollback option ${rollback}`);
  return rollback === "previous";
}

/** Both sources lead to the right login, because a login stays with the repository of its image. */
function checkAuthSource(
  { query: { registryAuthFrom = "" } }: DockerRequest,
  { record }: ServiceEntry,
): void {
  if (!["", "spec", "previous-spec"].includes(registryAuthFrom))
    throw dockerError(500, "unsupported registryAuthFrom value");
  if (registryAuthFrom === "previous-spec" && record.previous === null)
    throw dockerError(500, "service does not have a previous spec");
}

function portsOf({ spec }: JobService): readonly string[] {
  return portsOfService(spec);
}

/** Throws if another service has a port that this one newly asks for. Host ports may be shared. */
function requireOwnPorts({ state }: Scene, service: ServiceSpec, old: ServiceEntry | null): void {
  const kept = new Set(
    old === null || isStopped(old)
      ? []
      : endpointPorts(old.spec).map((port) => JSON.stringify(port)),
  );
  for (const own of endpointPorts(asSubmitted(service))) {
    if (own.PublishedPort === undefined || kept.has(JSON.stringify(own))) continue;
    const key = portKey({ host: own.PublishedPort, protocol: own.Protocol });
    const jobs = state.jobs.where(portsOfJob, key);
    for (const other of servicesIn(state, jobs, (rows) => rows.where(portsOf, key))) {
      const taken = endpointPorts(other.spec).find(
        (port) =>
          port.PublishedPort === own.PublishedPort &&
          port.Protocol === own.Protocol &&
          (port.PublishMode === "ingress" || own.PublishMode === "ingress"),
      );
      if (taken === undefined || other.record === old?.record || isStopped(other)) continue;
      const kind = taken.PublishMode === "ingress" ? "an ingress" : "a host-published";
      throw rpcError(
        "InvalidArgument",
        `port '${own.PublishedPort}' is already in use by service '${other.name}' (${other.id}) as ${kind} port`,
      );
    }
  }
}
