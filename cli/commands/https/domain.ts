import type { DomainView } from "../../../contract/ingress.ts";
import type { CommandContext } from "../../context.ts";
import { noteProxies } from "../../ingress/proxy-note.ts";
import { printBelow, routeProblems, STATE_STYLES, timeText } from "../../ingress/views.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";

/** `orch domain ls` */
export async function domainLs({ client, json, quiet }: CommandContext): Promise<void> {
  const routes = await client.get<readonly DomainView[]>("/v1/domains");
  if (json) return printJson(routes);
  if (quiet) {
    for (const domain of new Set(routes.map((route) => route.domain))) print(domain);
    return;
  }
  printTable(
    ["ADDRESS", "SERVICE", "PORT", "HEALTHY", "STATE", "EXPIRES"],
    routes.map(({ url, job, service, port, healthyTasks, state, certificate }) => [
      url,
      `${job}.${service}`,
      String(port),
      String(healthyTasks),
      state,
      timeText(certificate?.expiresAt, client.dateMs, "expired"),
    ]),
    (row) => STATE_STYLES[routes[row]?.state ?? "serving"],
  );
  printBelow(routeProblems(routes, client.dateMs));
  await noteProxies(client, routes);
  if (routes.length === 0)
    note("A service gets a domain with `x-orch: {domain: shop.example.com}`.");
}
