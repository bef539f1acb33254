import { type Fault, fault } from "../../lib/errors.ts";
import { nameOfVolume, networksOfJob } from "../indexes.ts";
import { networkKey, networksOf } from "../overlay/networks.ts";
import { ownerOf } from "../services/owner.ts";
import type { JobSpec, ServiceSpec } from "../spec.ts";
import type { Tables } from "../tables/tables.ts";
import { coversJob } from "../tokens.ts";
import { accessStateOf, presentServices } from "./deploy.ts";
import { volumeNameOf, volumesOfJob } from "./neighbours.ts";

/* Both `shop` and `shop_eu` can spell `shop_eu_db`, and a token needs no grant to be the first. */

interface Claim {
  readonly kind: "volume" | "network";
  readonly name: string;
  readonly isExternal: boolean;
}

/** Refuses a job's new volume or network if the token of another job has taken its name. */
export function checkClaims(tables: Tables, old: JobSpec | undefined, spec: JobSpec): Fault | null {
  if (tables.tokens.rows.size === 0) return null;
  const { name: job } = spec;
  for (const claim of claimsOf(job, spec.services)) {
    const { kind, name } = claim;
    if (claim.isExternal || !name.startsWith(`${job}_`)) continue;
    const holder = [...name.matchAll(/_/g)]
      .map(({ index }) => name.slice(0, index))
      .find((other) => other !== job && holds(tables, other, claim) && isApart(tables, other, job));
    if (holder === undefined || hasClaim(job, old?.services ?? [], claim)) continue;
    const message = `The ${kind} ${name} of job "${job}" already belongs to job "${holder}", which a token deploys`;
    const hint = `Give the ${kind} another name. To share it with that token, declare it as external.`;
    return fault("conflict", message, hint, { job, holder, [kind]: name });
  }
  return null;
}

function claimsOf(job: string, services: readonly ServiceSpec[]): readonly Claim[] {
  const claim = (kind: Claim["kind"], name: string, isExternal = false): Claim => {
    return { kind, name, isExternal };
  };
  return services.flatMap((service) => [
    ...service.volumes.flatMap((each) =>
      each.kind === "named"
        ? claim("volume", volumeNameOf(job, service, each), each.isExternal)
        : [],
    ),
    ...networksOf(service).map((each) => claim("network", networkKey(job, each), each.isExternal)),
  ]);
}

function hasClaim(job: string, services: readonly ServiceSpec[], { kind, name }: Claim): boolean {
  return claimsOf(job, services).some((each) => each.kind === kind && each.name === name);
}

/** Old tasks, one-off commands and the data of a removed job count too. */
function holds(tables: Tables, job: string, claim: Claim): boolean {
  const isVolume = claim.kind === "volume";
  const records = isVolume ? tables.volumes.rows.where(nameOfVolume, claim.name) : [];
  const users = tables.jobs.rows.where(isVolume ? volumesOfJob : networksOfJob, claim.name);
  return (
    records.some((record) => record.job === job) ||
    users.some(({ name, spec }) => ownerOf(name, spec.services[0] ?? {}) === job) ||
    hasClaim(job, presentServices(accessStateOf(tables), job, []), claim)
  );
}

/** Revoked tokens count too, because what they have deployed still runs. */
function isApart({ tokens, jobs }: Tables, holder: string, job: string): boolean {
  return [...tokens.rows.values()].some(
    (token) =>
      token.role === "deploy" &&
      coversJob(token, holder, jobs.rows) &&
      !coversJob(token, job, jobs.rows),
  );
}
