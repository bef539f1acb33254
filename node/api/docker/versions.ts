import { dockerError } from "../../../compose/swarm/errors.ts";

/* Versions of the Engine API, as their minor numbers. */

/** The first version with Swarm. Older releases of Traefik always ask for it. */
export const OLDEST_MINOR = 24;
export const NEWEST_MINOR = 54;
/** The first version with jobs and with the status of services. */
const LEAST_OFFERED_MINOR = 41;

export interface VersionRange {
  readonly oldest: number;
  readonly newest: number;
}

/** Returns the minor number of a client's version. Throws OrchError if orch does not speak it. */
export function acceptedMinor(version: string): number {
  const [major = 0, minor = 0] = version.split(".").map(Number);
  if (major === 1 && minor >= OLDEST_MINOR && minor <= NEWEST_MINOR) return minor;
  throw dockerError(
    400,
    major > 1 || (major === 1 && minor > NEWEST_MINOR)
      ? `client version ${version} is too new. Maximum supported API version is 1.${NEWEST_MINOR}`
      : `client version ${version} is too old. Minimum supported API version is 1.${OLDEST_MINOR}, please upgrade your client to a newer version`,
  );
}

/**
 * The version for clients that negotiate. It follows the engine, because a client chooses by this
 * number which options it allows and how it reads the engine's answers.
 */
export function offeredMinor(engine: VersionRange | null): number {
  const range = { oldest: LEAST_OFFERED_MINOR, newest: NEWEST_MINOR };
  return clamp(engine?.newest ?? NEWEST_MINOR, range);
}

/** Replaces the version in a request's target with the nearest one that the engine speaks. */
export function engineTarget(target: string, engine: VersionRange | null): string {
  if (engine === null) return target;
  const version = /^\/v1\.(\d+)(?:\.[\d.]*)?\/(?!libpod\/)/;
  return target.replace(version, (_, minor: string) => `/v1.${clamp(Number(minor), engine)}/`);
}

function clamp(minor: number, { oldest, newest }: VersionRange): number {
  return Math.max(oldest, Math.min(minor, newest));
}
