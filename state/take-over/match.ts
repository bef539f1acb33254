import type { CommandOf } from "../command.ts";
import type { TakeOver } from "../data/records.ts";
import { type Reference, referencesOf } from "../schemas/services/sidecar.ts";
import { isSameName } from "../services/image.ts";
import { isGlobal } from "../services/slots.ts";
import type { JobSpec, ServiceSpec, VolumeSpec } from "../spec.ts";
import { engineVolumeName, hostPath, plainTarget } from "../tasks/volume.ts";

/* Compares the containers of a Compose project with the job that a file describes. */

export type Project = NonNullable<CommandOf<"job-put">["compose"]>["projects"][number];
type Container = Project["containers"][number];
type Mount = Container["mounts"][number];

/** A container, and the service that takes its place. */
export interface Pair {
  readonly container: Container;
  readonly service: ServiceSpec;
}

/**
 * What becomes of a container's mount. `same`: the service mounts it too. `folder`: it does once
 * its relative path leads there. `anonymous`: it gets the data. `left`: it starts without it.
 */
export interface Fate extends Pair {
  readonly kind: "same" | "folder" | "anonymous" | "left";
  readonly mount: Mount;
  /** The mount of the service that corresponds to it. */
  readonly volume: VolumeSpec | undefined;
}

/** The first versions of Compose have named a build `project_service`. */
export function hasImageOf({ container, service: { image } }: Pair): boolean {
  const [a, b] = [container.image.replaceAll("_", "-"), image?.replaceAll("_", "-")];
  return b !== undefined && isSameName(a, b);
}

/** A service that has been renamed is found by its image. */
export function pairsOf({ services }: JobSpec, { containers }: Project): readonly Pair[] {
  const unmatched = services.filter(({ name }) => !containers.some((c) => c.service === name));
  return containers.flatMap((container) => {
    const heirs = unmatched.filter((service) => hasImageOf({ container, service }));
    const service =
      services.find(({ name }) => name === container.service) ??
      (heirs.length === 1 && container.service !== "" ? heirs[0] : undefined);
    return service === undefined ? [] : { container, service };
  });
}

export function fatesOf(job: string, pairs: readonly Pair[]): readonly Fate[] {
  // With `volumes_from`, a container lists the mounts of another as its own.
  const isInherited = ({ service }: Pair, { source, target }: Mount): boolean =>
    lenders(service, "service").some((name) =>
      pairs.some(
        (other) =>
          other.service.name === name &&
          other.container.mounts.some((each) => each.source === source && each.target === target),
      ),
    );
  return pairs.flatMap((pair) =>
    pair.container.mounts.flatMap((mount): Fate | [] => {
      const fate = isInherited(pair, mount) ? null : fateOf(job, pair, mount);
      return fate === null ? [] : { ...pair, mount, ...fate };
    }),
  );
}

function lenders({ options }: ServiceSpec, kind: Reference["kind"]): readonly string[] {
  return referencesOf(options).flatMap((each) =>
    each.option === "volumesFrom" && each.kind === kind ? each.name : [],
  );
}

function fateOf(
  job: string,
  { service, container }: Pair,
  { kind, source, target, hasData, isOfImage }: Mount,
): Pick<Fate, "kind" | "volume"> | null {
  if (kind === "bind" && hostPath(source) === null) return null;
  const isThere = (each: { readonly target: string }): boolean =>
    plainTarget(each.target) === plainTarget(target);
  const same = service.volumes.filter((each) =>
    each.kind === "named"
      ? engineVolumeName(job, each) === source
      : each.kind === "bind" && hostPath(each.source) === source,
  );
  if (same.length > 0) return { kind: "same", volume: same.find(isThere) ?? same[0] };
  const volume = service.volumes.find(isThere);
  if (kind === "bind" && volume?.kind === "bind" && volume.relative !== undefined && !volume.shared)
    return { kind: "folder", volume };
  // A copy travels with the job.
  if ([...service.files, ...(service.folders ?? [])].some(isThere)) return null;
  const hasSlot = !isGlobal(service) && container.slot <= service.replicas;
  // The volume may belong to a container outside the project, which must keep its data.
  const isOwn = isOfImage && lenders(service, "container").length === 0;
  if (kind === "anonymous" && hasSlot && (volume ? volume.kind === "anonymous" : isOwn))
    return { kind: "anonymous", volume };
  return hasData ? { kind: "left", volume } : null;
}

/** Returns where Compose has each relative path of the job, as far as its containers show it. */
export function foldersOf({ services }: JobSpec, fates: readonly Fate[]): TakeOver["folders"] {
  const known = fates.flatMap(({ kind, volume, mount }) =>
    kind !== "left" && volume?.kind === "bind" && volume.relative !== undefined
      ? { from: volume.source, to: mount.source }
      : [],
  );
  return services.flatMap(({ name: service, volumes }) =>
    volumes.flatMap((volume) => {
      if (volume.kind !== "bind" || volume.relative === undefined) return [];
      const { source, relative, target } = volume;
      // A service that Compose has not run may mount the same folder, or one inside it.
      const around =
        known.find(({ from }) => from === source) ??
        known.find(({ from }) => source.startsWith(`${from}/`));
      if (around === undefined) return [];
      return { service, relative, target, source: around.to + source.slice(around.from.length) };
    }),
  );
}

/** Names a mount for users. */
export function mountText({ mount: { kind, source, target }, container }: Fate): string {
  if (kind === "anonymous") return `the anonymous volume at ${target} of ${container.name}`;
  return kind === "named" ? `the volume ${source}` : source;
}
