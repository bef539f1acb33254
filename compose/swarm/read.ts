import { demandableRoles, isOfRole } from "../../state/services/constraint.ts";
import { DEFAULTS } from "../document/limits.ts";
import { OrchError } from "../../lib/errors.ts";
import { parseJson } from "../../lib/json.ts";
import { same } from "../../state/equal.ts";
import { boundMessage, problemOf } from "../../state/schemas/data-of.ts";
import { isTooLarge, serviceSchema } from "../../state/schemas/services/service.ts";
import { hasSameTasks } from "../../state/services/service-change.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { swarmServiceName } from "../../state/swarm/names.ts";
import {
  DOCKER_API_LABEL,
  hasValidChoice,
  isEngineSocket,
  withDockerApi,
} from "../../state/services/docker-socket.ts";
import { dockerError, rpcError, unsupported } from "./errors.ts";
import { isAlike, merge } from "./merge.ts";
import { identityIn, MAX_NAME, newIdentity } from "./names.ts";
import { withNewerFields } from "./newer-fields.ts";
import { pick, type References, withChosenFiles, withSharedFiles } from "./references.ts";
import { checkSubnets } from "./networks.ts";
import { REFUSED, templateRefusals } from "./refused.ts";
import type { Context, Fields } from "./row.ts";
import { typeOf } from "./service.ts";
import { type DockerSpec, dockerSpecSchema } from "./shape.ts";
import { withLinks } from "./show.ts";
import { spelledSpec, spellingOf } from "./spelling.ts";
import { TABLE } from "./table.ts";
import { withOldProtection } from "./protection.ts";

/** The service that a client updates. */
export interface OldService {
  readonly job: string;
  readonly spec: ServiceSpec;
  /** The minor number of the client's API version. */
  readonly minor: number;
}

export interface ReadService {
  readonly job: string;
  readonly service: ServiceSpec;
  readonly warnings: readonly string[];
}

export type Examined =
  | ({ readonly kind: "read" } & ReadService)
  | { readonly kind: "refused"; readonly refusals: readonly OrchError[] };

/** The fields that Docker has no word for. */
const USUAL: Fields = { driver: null, partition: DEFAULTS.partition, dependsOn: [] };

/** Like `examineSpec`, but throws the first refusal. */
export function readSpec(
  references: References,
  body: unknown,
  old: OldService | null,
): ReadService {
  const examined = examineSpec(references, body, old);
  if (examined.kind === "refused") throw examined.refusals[0];
  return { job: examined.job, service: examined.service, warnings: examined.warnings };
}

/**
 * Translates Docker's spec of a service, or returns all reasons why it cannot. An update keeps
 * everything of `old` that the client has not changed, and warns only about changes.
 */
export function examineSpec(all: References, body: unknown, present: OldService | null): Examined {
  const decoded = dockerSpecSchema.safeParse(body);
  if (!decoded.success) {
    const problem = `invalid service spec: ${problemOf(dockerSpecSchema, body)}`;
    return { kind: "refused", refusals: [dockerError(400, problem)] };
  }
  const references = withChosenFiles(all, decoded.data);
  const old = present && {
    ...present,
    spec: withSharedFiles(references, present.job, present.spec),
  };
  const refusals = [...identityErrors(decoded.data, old)];
  if (!hasValidChoice({ labels: decoded.data.Labels }))
    refusals.push(dockerError(400, `the label ${DOCKER_API_LABEL} must be swarm or engine`));
  const shown = old && spelledSpec(old.job, old.spec);
  const named = withNames(references, decoded.data, refusals);
  const sent = old && shown ? withNewerFields(named, shown, old.minor) : named;
  const { job, name, swarmName } = old
    ? identityIn(old.job, old.spec.name, sent)
    : newIdentity(references, sent);
  const context = {
    job,
    name,
    swarmName,
    references,
    type: typeOf(sent.Mode),
    old: old?.spec ?? null,
  };
  // A role that was only spelled so far counts as new.
  const stored = old?.spec.constraints.some(isOfRole) === true ? demandableRoles(true) : [];
  const before = shown && translate(shown, { ...context, roles: stored });
  const after = translate(sent, { ...context, roles: [...stored, ...(all.roles?.() ?? [])] });
  // A service from a Compose file may already have what Swarm refuses, such as no image.
  const known = new Set(before?.refusals.map(({ message }) => message));
  refusals.push(...after.refusals.filter(({ message }) => !known.has(message)));
  if (refusals.length > 0) return { kind: "refused", refusals };

  const merged = merge(job, old?.spec, before?.fields, after.fields);
  const whole: Fields = Object.assign({ name }, merged, { swarmName, spelling: undefined });
  const parsed = serviceSchema.safeParse(shortest(whole, context.old), { error: boundMessage });
  if (!parsed.success)
    return {
      kind: "refused",
      refusals: parsed.error.issues.map((issue) => fieldError(issue, after)),
    };
  const service = withDigest(
    withSocket(withOldProtection(parsed.data, job, context.old), sent, context.old, shown),
    sent,
    context.old,
  );
  const warnings = after.warnings.filter((warning) => !before?.warnings.includes(warning));
  return { kind: "read", job, service: withSpelling(job, service, sent), warnings };
}

function* identityErrors({ Name, Mode }: DockerSpec, old: OldService | null): Generator<OrchError> {
  const unimplemented = "rpc error: code = Unimplemented desc =";
  if (old !== null) {
    if (Name !== swarmServiceName(old.job, old.spec))
      yield dockerError(501, `${unimplemented} renaming services is not supported`);
    if (typeOf(Mode) !== old.spec.type)
      yield dockerError(501, `${unimplemented} service mode change is not allowed`);
  } else if (/[^\w-]|^$|^[_-]|[_-]$/.test(Name)) {
    yield rpcError("InvalidArgument", "name must be valid as a DNS name component");
  } else if (Name.length > MAX_NAME) {
    yield rpcError("InvalidArgument", `name must be ${MAX_NAME} characters or fewer`);
  }
}

/** Replaces ids by names. Adds a refusal for each thing that does not exist. */
function withNames(
  references: References,
  { Networks, ...spec }: DockerSpec,
  refusals: OrchError[],
): DockerSpec {
  const TaskTemplate = { ...(Networks && { Networks }), ...spec.TaskTemplate };
  const network = (target: string): string => {
    try {
      return pick("network", references.networks(target), target).name;
    } catch (error) {
      if (!(error instanceof OrchError)) throw error;
      refusals.push(error);
      return target;
    }
  };
  const file = (kind: "config" | "secret", name: string, id: string): string => {
    if (id === "" || name === "")
      refusals.push(rpcError("InvalidArgument", `malformed ${kind} reference`));
    else if (!references.files(kind, id).some((each) => each.id === id && each.name === name))
      refusals.push(rpcError("InvalidArgument", `${kind} not found: ${name}`));
    return "";
  };
  return withLinks({ ...spec, TaskTemplate }, { network, file });
}

interface Translation {
  readonly fields: Fields;
  /** The fields that each row has given, by its path. */
  readonly parts: ReadonlyMap<string, Fields>;
  readonly refusals: readonly OrchError[];
  readonly warnings: readonly string[];
}

function translate(spec: DockerSpec, given: Omit<Context, "refuse" | "warn">): Translation {
  const refusals = REFUSED.filter(({ isAsked }) =>
    isAsked(spec.TaskTemplate.ContainerSpec, spec),
  ).map(({ field, because, hint }) => unsupported(field, because, hint));
  refusals.push(...templateRefusals(spec.TaskTemplate.ContainerSpec));
  const warnings: string[] = [];
  const context: Context = {
    ...given,
    refuse: (error) => refusals.push(error),
    warn: (text) => warnings.push(text),
  };
  checkSubnets(spec, context);
  const parts = new Map(TABLE.map(({ path, read }) => [path, read(spec, context)]));
  const fields = { ...USUAL };
  const joined = { files: new Array<unknown>(), options: {} };
  for (const part of parts.values()) {
    joined.files.push(...(part.files ?? []));
    Object.assign(joined.options, part.options);
    Object.assign(fields, part, joined);
  }
  return { fields, parts, refusals, warnings };
}

/** Leaves out undefined values, and the default network as a Compose file does. */
function shortest(fields: Fields, old: ServiceSpec | null): unknown {
  const { networks, image, options } = fields;
  const canJoin = image !== null && options?.networkMode === undefined;
  const isUsual =
    canJoin && networks !== old?.networks && isAlike(networks, [{ name: "default" }], "networks");
  return parseJson(JSON.stringify(isUsual ? { ...fields, networks: undefined } : fields));
}

/** Names Docker's field for a value that `serviceSchema` does not accept. */
function fieldError(
  { path, message }: { readonly path: readonly PropertyKey[]; readonly message: string },
  { parts }: Translation,
): OrchError {
  const [field = "", option = ""] = path;
  const sources = [...parts].filter(([, part]) =>
    field === "options" ? option in (part.options ?? {}) : field in part,
  );
  if (sources.length === 0)
    return dockerError(400, `the service ${path.join(".")} ${message}`.replace("  ", " "));
  return dockerError(
    400,
    `${sources.map(([name]) => name).join(" or ")}: ${path.join(".")} ${message}`,
  );
}

/**
 * Decides about `dockerApi` again only if a reason for it has changed, because Docker's spec shows
 * neither the `x-orch.docker_api` nor the `node.role` of a Compose file.
 */
function withSocket(
  service: ServiceSpec,
  sent: DockerSpec,
  old: ServiceSpec | null,
  shown: DockerSpec | null,
): ServiceSpec {
  return old && shown && same(socketReasons(old, shown), socketReasons(service, sent))
    ? service
    : bySocketRule(service, sent);
}

function bySocketRule(service: ServiceSpec, { TaskTemplate }: DockerSpec): ServiceSpec {
  return withDockerApi(service, TaskTemplate.Placement?.Constraints ?? []);
}

function socketReasons(service: ServiceSpec, spec: DockerSpec): unknown {
  const { dockerApi, volumes, labels } = bySocketRule(service, spec);
  return [dockerApi, volumes.some(isEngineSocket), labels?.[DOCKER_API_LABEL]];
}

/** If the tasks are replaced anyway, the client's digest must keep the tag from being resolved. */
function withDigest(service: ServiceSpec, sent: DockerSpec, old: ServiceSpec | null): ServiceSpec {
  const { Image: image = "" } = sent.TaskTemplate.ContainerSpec;
  return old && image.includes("@") && !hasSameTasks(old, service)
    ? { ...service, image }
    : service;
}

function withSpelling(job: string, service: ServiceSpec, sent: DockerSpec): ServiceSpec {
  const spelling = spellingOf(job, service, sent);
  const spelled = { ...service, spelling };
  // A service that fits only without its spelling is still accepted.
  return spelling !== undefined && !isTooLarge(spelled) ? spelled : service;
}
