import { MONITOR_MS } from "../../state/jobs/rollout.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { findFile, type References } from "./references.ts";
import { toNano } from "./row.ts";
import { showRollout } from "./service.ts";
import type { DockerSpec } from "./shape.ts";
import { spelledSpec } from "./spelling.ts";
import { withValues } from "./table.ts";
import { showRestart } from "./task.ts";

/** Returns Docker's spec of a service. Callers must not change it, because its parts are shared. */
export function showSpec(references: References, job: string, service: ServiceSpec): DockerSpec {
  // An old task may refer to things that are gone.
  return withLinks(spelledSpec(job, service), {
    network: references.networkId,
    file: (kind, name) => findFile(references, kind, job, name)?.id ?? "",
  });
}

interface Links {
  readonly network: (target: string) => string;
  readonly file: (kind: "config" | "secret", name: string, id: string) => string;
}

/** Replaces the target of each network, and the id of each config and secret. */
export function withLinks(spec: DockerSpec, { network, file }: Links): DockerSpec {
  const task = { ...spec.TaskTemplate };
  const container = { ...task.ContainerSpec };
  task.Networks &&= task.Networks.map((each) => ({ ...each, Target: network(each.Target) }));
  container.Secrets &&= container.Secrets.map((each) => ({
    ...each,
    SecretID: file("secret", each.SecretName, each.SecretID),
  }));
  container.Configs &&= container.Configs.map((each) => ({
    ...each,
    ConfigID: file("config", each.ConfigName, each.ConfigID),
  }));
  return { ...spec, TaskTemplate: { ...task, ContainerSpec: container } };
}

/** Fills in the fields that Swarm adds for `insertDefaults`, with the values that orch uses. */
export function withDefaults(shown: DockerSpec, service: ServiceSpec): DockerSpec {
  const { ContainerSpec, Resources = {}, Placement = {}, RestartPolicy } = shown.TaskTemplate;
  const { StopGracePeriod = toNano(service.stopGraceMs), DNSConfig = {} } = ContainerSpec;
  return withValues(shown, [
    ["TaskTemplate.ContainerSpec", { ...ContainerSpec, StopGracePeriod, DNSConfig }],
    ["TaskTemplate.Resources", Resources],
    ["TaskTemplate.Placement", Placement],
    ["TaskTemplate.RestartPolicy", { ...showRestart(service), ...RestartPolicy }],
    ["UpdateConfig", showRollout(service, "update", MONITOR_MS)],
    ["RollbackConfig", showRollout(service, "rollback", MONITOR_MS)],
  ]);
}
