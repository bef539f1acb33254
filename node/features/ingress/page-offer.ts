import { createHmac } from "node:crypto";
import { z } from "zod";
import type { ClusterState } from "../../../state/cluster.ts";
import { pageIn } from "../../../state/ingress/proxies.ts";
import { certifiedDomainsOf } from "../../../state/ingress/routes.ts";
import { API_CA_SECRET, INGRESS_PAGE } from "../../../state/names.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { publishedPageSchema } from "../../../state/schemas/ingress/ingress.ts";
import type { IngressRecords } from "./records.ts";

/** `key` seals the cookies of logins. It is the same on all proxies. */
export const pageOfferSchema = publishedPageSchema.extend({ key: z.string() });
export interface PageOffer extends DataOf<typeof pageOfferSchema> {}

/** Null unless the page is published. */
export function pageDomain({ configs }: ClusterState): string | null {
  return pageIn(configs.get(INGRESS_PAGE)?.data);
}

/** The domains of jobs that need a certificate, and that of the page. */
export function certifiedDomains(state: ClusterState): readonly string[] {
  const [domains, page] = [certifiedDomainsOf(state.jobs.values()), pageDomain(state)];
  return page === null || domains.includes(page) ? domains : [...domains, page].toSorted();
}

/** Throws OrchError `key-missing`. */
export function pageOffer(
  state: ClusterState,
  records: Pick<IngressRecords, "open">,
): PageOffer | undefined {
  const domain = pageDomain(state);
  if (domain === null) return undefined;
  // The API's CA exists before the first token does, so no login is sealed without it.
  const ca = state.secrets.get(API_CA_SECRET);
  const key = createHmac("sha256", ca === undefined ? "" : records.open(ca.name, ca.data))
    .update(`page ${domain} ${state.configs.get(INGRESS_PAGE)?.version}`)
    .digest("base64url");
  return { domain, key };
}
