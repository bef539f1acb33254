import type { DomainView, PageView } from "../../contract/ingress.ts";
import type { Client } from "../client/client.ts";

/** What the ingress serves. A route has all the fields of the published page. */
export type Address = DomainView | PageView;

/** The routes of all services, and then the published page. */
export async function readAddresses(client: Pick<Client, "get">): Promise<readonly Address[]> {
  const [routes, ingress] = await Promise.all([
    client.get("/v1/domains"),
    client.get("/v1/ingress"),
  ]);
  return ingress.page ? [...routes, ingress.page] : routes;
}
