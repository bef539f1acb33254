import { z } from "zod";
import { problemAt, type ProblemView } from "../../../contract/common.ts";
import { someInWords } from "../../../lib/words.ts";
import { covers } from "../../../state/names.ts";
import type { JobSpec } from "../../../state/spec.ts";
import type { Cluster } from "../call.ts";

const servicesSchema = z.array(
  z.object({ name: z.string(), routes: z.array(z.object({ domain: z.string() })).optional() }),
);
const presentSchema = z.object({ spec: z.object({ services: servicesSchema }) });
const jobsSchema = z.array(z.object({ name: z.string(), services: servicesSchema }));

type Services = readonly {
  readonly name: string;
  readonly routes?: readonly { readonly domain: string }[] | undefined;
}[];

/** Warns when a new domain of this job and a domain of another job overlap through a wildcard. */
export async function wildcardWarnings(
  { name: job, services }: Pick<JobSpec, "name"> & { readonly services: Services },
  cluster: Pick<Cluster, "read">,
): Promise<readonly ProblemView[]> {
  if (claimsOf(services).length === 0) return [];
  const present = await cluster.read({ kind: "present-spec", job }).catch(() => null);
  const old = claimsOf(presentSchema.safeParse(present?.body).data?.spec.services ?? []);
  const added = claimsOf(services).filter((it) => !old.some(({ domain }) => domain === it.domain));
  if (added.length === 0) return [];
  const domains = added.map(({ domain }) => domain);
  // A missing warning must not fail the deployment.
  const near = await cluster.read({ kind: "overlapping-jobs", domains }).catch(() => null);
  const others = jobsSchema
    .parse(near?.body ?? [])
    .flatMap(({ name, services: all }) => (name === job ? [] : claimsOf(all, `${name}.`)));
  return added.flatMap(({ service, domain }) => {
    const place = `services.${service}.x-orch.domain`;
    const kept = others.filter((it) => it.domain !== domain && covers(domain, it.domain));
    if (kept.length > 0) {
      const names = someInWords(kept.map((it) => `${it.domain} (${it.service})`));
      const hint = "A domain that a service names stays with it, also while that is stopped.";
      return problemAt(place, `${domain} gets no requests for ${names}`, hint);
    }
    const loser = others.find((it) => covers(it.domain, domain));
    if (loser === undefined || others.some((it) => it.domain === domain)) return [];
    const message = `${domain} no longer goes to ${loser.service}, which has ${loser.domain}`;
    const hint = "This holds for all its paths, until you remove the domain or this job.";
    return problemAt(place, message, hint);
  });
}

function claimsOf(
  services: Services,
  prefix = "",
): readonly { readonly service: string; readonly domain: string }[] {
  return services.flatMap(({ name, routes = [] }) =>
    Array.from(new Set(routes.map(({ domain }) => domain)), (domain) => ({
      service: prefix + name,
      domain,
    })),
  );
}
