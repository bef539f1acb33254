import type { ServiceSpec } from "../../state/spec.ts";
import { swarmConfigName } from "../../state/swarm/names.ts";
import { findFile, type References } from "./references.ts";
import type { DockerSpec } from "./shape.ts";

/*
 * If a stack was started with both `docker stack deploy` and `orch run`, two configs or secrets
 * have the same name in a spec. Their contents may differ, so the client's id must decide.
 */

/** Keeps only the configs and secrets whose ids the client has sent. */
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
  return { ...spec, files };
}
