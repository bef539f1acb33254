import type { Job } from "./job.ts";
import type { DataOf } from "../schemas/data-of.ts";
import type { foundPathSchema } from "../schemas/jobs/job.ts";
import { isGlobal } from "../services/slots.ts";
import type { ServiceSpec, VolumeSpec } from "../spec.ts";
import { hostPath } from "../tasks/volume.ts";

/* The paths of a machine that services mount, and where they were found. See decision 0031. */

export interface FoundPath extends DataOf<typeof foundPathSchema> {}

export interface PathMount {
  /** In the form of `hostPath`. */
  readonly path: string;
  readonly isWritten: boolean;
  readonly isRelative: boolean;
}

/** Each machine has its own content here, so the content says nothing about a service. */
const SYSTEM_PATHS = [
  /^\/(?:etc|root|tmp|usr|var|var\/(?:lib|log|tmp))?$/,
  /^\/(?:boot|(?:usr\/)?(?:s?bin|lib|lib64|libexec)|usr\/(?:include|src))(?:\/|$)/,
  /^\/usr\/share\/(?:ca-certificates|fonts)(?:\/|$)/,
  /^\/etc\/(?:ca-certificates|docker|os-release|pki|shadow|ssl\/certs)(?:\/|$)/,
  /^\/var\/(?:lib\/(?:containerd|dbus|docker(?!\/volumes\/.))|log\/journal)(?:\/|$)/,
];

export function belongsToSystem(path: string): boolean {
  return SYSTEM_PATHS.some((each) => each.test(path));
}

/** Returns the paths that a service expects on its node. A global service takes what it gets. */
export function pathMounts(service: ServiceSpec): readonly PathMount[] {
  if (isGlobal(service)) return [];
  return service.volumes.flatMap((volume) => {
    if ((volume.kind !== "bind" && volume.kind !== "named") || volume.shared) return [];
    const source = volume.kind === "bind" ? volume.source : deviceOf(volume);
    const path = source.startsWith("/") && !source.includes("{{") ? hostPath(source) : null;
    if (path === null || path === "/") return [];
    return { path, isWritten: !volume.readOnly, isRelative: volume.relative !== undefined };
  });
}

/** Returns the folder of the machine that a named volume stands for, or an empty text. */
function deviceOf({ driver }: Extract<VolumeSpec, { kind: "named" }>): string {
  const { o = "", device = "" } = driver?.options ?? {};
  return /(?:^|,)r?bind(?:,|$)/.test(o) ? device : "";
}

/** Returns the paths for which the nodes are asked. A relative path has its node already. */
export function searchedMounts(service: ServiceSpec): readonly PathMount[] {
  return pathMounts(service).filter(
    ({ path, isRelative }) => !isRelative && !belongsToSystem(path),
  );
}

/** Returns what the last search has found about the paths of these services. */
export function foundPathsOf(
  { foundPaths }: Pick<Job, "foundPaths">,
  services: readonly ServiceSpec[],
): readonly FoundPath[] {
  if (foundPaths === undefined) return [];
  const paths = new Set(services.flatMap(searchedMounts).map(({ path }) => path));
  return foundPaths.filter(({ path }) => paths.has(path));
}
