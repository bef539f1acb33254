import type { OrchError } from "../../lib/errors.ts";
import { unknownTemplates } from "../../state/tasks/templates.ts";
import { unsupported } from "./errors.ts";
import { unlessEmpty } from "./row.ts";
import type { DockerContainer, DockerMount, DockerSpec } from "./shape.ts";

interface Refused {
  readonly field: string;
  readonly isAsked: (container: DockerContainer, spec: DockerSpec) => boolean;
  readonly because: string;
  readonly hint: string;
}

/** How many templates of one service get a refusal. */
const MAX_TEMPLATES = 100;
const WINDOWS = { because: "only Windows containers have it", hint: "Remove it." };

function inMounts(test: (mount: DockerMount) => boolean): Refused["isAsked"] {
  return ({ Mounts = [] }) => Mounts.some(test);
}

/** What Swarm would act on, and orch cannot. */
export const REFUSED: readonly Refused[] = [
  {
    field: "TaskTemplate.Runtime other than container",
    isAsked: (_, { TaskTemplate: { Runtime, PluginSpec, NetworkAttachmentSpec } }) =>
      Runtime !== "container" || (PluginSpec ?? NetworkAttachmentSpec) !== undefined,
    because: "it does not manage the plugins of engines",
    hint: "Run `docker plugin install` on each node.",
  },
  {
    field: "ContainerSpec.Isolation",
    isAsked: ({ Isolation }) => Isolation === "process" || Isolation === "hyperv",
    ...WINDOWS,
  },
  {
    field: "Privileges.CredentialSpec",
    isAsked: ({ Privileges, Configs = [] }) =>
      unlessEmpty(Privileges?.CredentialSpec ?? {}) !== undefined ||
      Configs.some(({ Runtime }) => Runtime !== undefined),
    ...WINDOWS,
  },
  { field: "Mounts.Type npipe", isAsked: inMounts(({ Type }) => Type === "npipe"), ...WINDOWS },
  {
    field: "Mounts.Type cluster",
    isAsked: inMounts(({ Type }) => Type === "cluster"),
    because: "it needs the storage plugins of Swarm",
    hint: "Use the type volume with a driver.",
  },
  {
    field: "Mounts.VolumeOptions without a Source",
    isAsked: inMounts(({ Type, Source, VolumeOptions: { DriverConfig = {}, ...others } = {} }) => {
      const { Name = "local", Options } = DriverConfig;
      const hasOptions = Name !== "local" || (Options ?? unlessEmpty(others)) !== undefined;
      return Type === "volume" && Source === undefined && hasOptions;
    }),
    because: "its anonymous volumes have no settings",
    hint: "Give the volume a name, such as data-{{.Task.Slot}}.",
  },
  {
    field: "Mounts.ReadOnly or TmpfsOptions.Options for a tmpfs",
    isAsked: inMounts(
      ({ Type, ReadOnly = false, TmpfsOptions: { Options = [] } = {} }) =>
        Type === "tmpfs" && (ReadOnly || Options.some(([name]) => name !== "noexec")),
    ),
    because: "its tmpfs mounts have only a size and a mode",
    hint: "Use the key `tmpfs` of a Compose file with `orch run`.",
  },
  {
    field: "GenericResources.NamedResourceSpec",
    isAsked: (_, { TaskTemplate: { Resources } }) =>
      (Resources?.Reservations?.GenericResources ?? []).some(
        (each) => each.NamedResourceSpec !== undefined,
      ),
    because: "the scheduler chooses the devices",
    hint: "Ask for a number with DiscreteResourceSpec.",
  },
  {
    field: "Ports.Protocol sctp",
    isAsked: (_, { EndpointSpec }) =>
      (EndpointSpec?.Ports ?? []).some(({ Protocol }) => Protocol === "sctp"),
    because: "it publishes only TCP and UDP",
    hint: "Use the network host.",
  },
];

/** Swarm fills in or refuses each template, so none may reach the container as text. */
export function templateRefusals({
  Env = [],
  Hostname,
  Mounts = [],
}: DockerContainer): readonly OrchError[] {
  const inVolumes = Mounts.flatMap(({ Source, Target, VolumeOptions }) => [
    Source,
    Target,
    ...Object.values(VolumeOptions?.Labels ?? {}),
    ...Object.values(VolumeOptions?.DriverConfig?.Options ?? {}),
  ]);
  const unknown = [...Env, Hostname, ...inVolumes].flatMap((text) => unknownTemplates(text ?? ""));
  return [...new Set(unknown)]
    .slice(0, MAX_TEMPLATES)
    .map((template) =>
      unsupported(
        `the template ${template}`,
        "it fills in only plain values such as {{.Task.Slot}}",
        'If the braces are meant for the program, write {{"{{"}}.',
      ),
    );
}
