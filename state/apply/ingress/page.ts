import { type Fault, fault } from "../../../lib/errors.ts";
import { pageIn, settingsIn } from "../../ingress/proxies.ts";
import { INGRESS_PAGE, INGRESS_SETTINGS } from "../../names.ts";
import type { JobSpec } from "../../spec.ts";
import type { Tables } from "../../tables/tables.ts";
import { predates } from "../../replay-rules.ts";

/*
 * Keeps the tokens of the page's visitors from jobs and workers. The page has its whole domain,
 * because a script on any path of it could act as the visitor. See decision 0138.
 */

/** Refuses a job with a running service on the domain of the page. */
export function pageTaken(tables: Tables, spec: JobSpec, stopped: readonly string[]): Fault | null {
  const domain = domainOf(tables, tables.configs.rows.get(INGRESS_PAGE)?.data);
  const service = domain === null ? null : serviceOn(domain, spec, stopped);
  if (service === null) return null;
  const message = `${service} cannot have ${domain}, because orch's page is published there`;
  const hint = "Choose another domain. An admin can move the page with `orch page publish`.";
  return fault("conflict", message, hint, { job: spec.name, route: domain });
}

/** Refuses this new content of a config if the page would meet a service or a worker. */
export function pageConflict(tables: Tables, name: string, data: string): Fault | null {
  if (name !== INGRESS_PAGE && name !== INGRESS_SETTINGS) return null;
  const after = (config: string): string | undefined =>
    config === name ? data : tables.configs.rows.get(config)?.data;
  const domain = domainOf(tables, after(INGRESS_PAGE));
  if (domain === null) return null;
  if ((settingsIn(after(INGRESS_SETTINGS) ?? "")?.workers?.length ?? 0) > 0) {
    const message =
      "A worker cannot be a proxy while the page is published, as it would see tokens";
    const first = name === INGRESS_PAGE ? "ingress enable --worker none" : "page unpublish";
    return fault("conflict", message, `Run \`orch ${first}\` first.`);
  }
  for (const { spec, stopped } of name === INGRESS_PAGE ? tables.jobs.rows.values() : []) {
    const holder = serviceOn(domain, spec, stopped);
    if (holder === null) continue;
    const message = `The page cannot have ${domain}, because it already goes to ${holder}`;
    return fault("conflict", message, "Choose a domain that no service has.", { holder });
  }
  return null;
}

function domainOf({ cluster }: Tables, config: string | undefined): string | null {
  return predates(cluster.featureLevel, "page-domain") ? null : pageIn(config);
}

function serviceOn(domain: string, spec: JobSpec, stopped: readonly string[]): string | null {
  const service = spec.services.find(
    ({ name, routes = [] }) => !stopped.includes(name) && routes.some((it) => it.domain === domain),
  );
  return service === undefined ? null : `${spec.name}.${service.name}`;
}
