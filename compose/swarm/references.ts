import type { ConfigKind } from "../../state/config-content.ts";
import type { SwarmRole } from "../../state/services/constraint.ts";
import type { NetworkSpec, ServiceSpec } from "../../state/spec.ts";
import { swarmNetworkId } from "../../state/swarm/ids.ts";
import { swarmConfigName } from "../../state/swarm/names.ts";
import { dockerError, notFound } from "./errors.ts";
import type { DockerSpec } from "./shape.ts";

interface Reference {
  readonly id: string;
  readonly name: string;
}

export interface NetworkReference extends Reference {
  /** What each service that joins the network must know about it. */
  readonly settings?: Omit<NetworkSpec, "name">;
  readonly ignoredSubnets?: readonly string[] | undefined;
  /** The job whose Compose file declares the network. Absent if a user has created it. */
  readonly job?: string | undefined;
}

export interface FileReference extends Reference {
  /** The job with which the content came. Absent if a user has created it. */
  readonly job?: string | undefined;
}

export interface ServiceReference {
  /** The name for Docker's tools. */
  readonly name: string;
  readonly job: string;
  readonly service: string;
  readonly stack: string | undefined;
}

/**
 * The things that a spec can refer to, and the names that a new service cannot have. Each function
 * returns at least those things that the name or id may mean.
 */
export interface References {
  /** What `node.role` can demand. */
  readonly roles?: () => readonly SwarmRole[];
  readonly networks: (reference: string) => readonly NetworkReference[];
  /** The id of the network with exactly this name. */
  readonly networkId: (name: string) => string;
  readonly files: (kind: ConfigKind, reference: string) => readonly FileReference[];
  /** `name` may be that of a service, a job or a stack. */
  readonly services: (name: string) => readonly ServiceReference[];
  /** The names of a job's services, of which `name` may be one in any case. */
  readonly namesInJob: (job: string, name: string) => readonly string[];
}

export const NO_REFERENCES: References = {
  networks: () => [],
  networkId: (name) => swarmNetworkId(name, undefined),
  files: () => [],
  services: () => [],
  namesInJob: () => [],
};

/** Finds a config or secret by Docker's name. The job's own content wins over any other. */
export function findFile(
  references: References,
  kind: ConfigKind,
  job: string,
  name: string,
): FileReference | undefined {
  const found = references.files(kind, name).filter((each) => each.name === name);
  return (
    found.find((each) => each.job === job) ??
    found.find((each) => each.job === undefined) ??
    found[0]
  );
}

/** Finds a thing by its id, or else by its name, or else by the beginning of its id. */
export function pick<Thing extends { readonly id: string; readonly name: string }>(
  kind: string,
  things: readonly Thing[],
  reference: string,
): Thing {
  const ways: readonly ((thing: Thing) => boolean)[] = [
    ({ id }) => id === reference,
    ({ name }) => name === reference,
    ({ name }) => name.toLowerCase() === reference.toLowerCase(),
    ({ id }) => reference !== "" && id.startsWith(reference),
  ];
  for (const way of ways) {
    const [found, ...others] = things.filter(way);
    if (found === undefined) continue;
    if (others.length === 0) return found;
    const message = `${kind} ${reference} is ambiguous (${others.length + 1} matches found)`;
    throw dockerError(400, message);
  }
  throw notFound(kind, reference);
}

/**
 * Keeps only the configs and secrets whose ids the client has sent. If a stack was started with
 * both `docker stack deploy` and `orch run`, two of them have the same name, but may differ.
 */
export function withChosenFiles(references: References, { TaskTemplate }: DockerSpec): References {
  const { Configs = [], Secrets = [] } = TaskTemplate.ContainerSpec;
  const ids = new Set([
    ...Configs.map((each) => each.ConfigID),
    ...Secrets.map((each) => each.SecretID),
  ]);
  const files: References["files"] = (kind, reference) =>
    references.files(kind, reference).filter(({ id }) => ids.has(id));
  return { ...references, files };
}

/** Replaces each content of the job for which the client has chosen one that a user has created. */
export function withSharedFiles(chosen: References, job: string, spec: ServiceSpec): ServiceSpec {
  const files = spec.files.map((file) => {
    const name = swarmConfigName({ job, name: file.name });
    const found = file.external ? undefined : findFile(chosen, file.kind, job, name);
    if (found === undefined || found.job !== undefined) return file;
    return { ...file, external: true, name, version: 0, isFolder: false };
  });
  // The same object keeps its translation.
  return files.every((file, at) => file === spec.files[at]) ? spec : { ...spec, files };
}
