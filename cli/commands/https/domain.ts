import type { DomainView } from "../../../contract/ingress.ts";
import type { CommandContext } from "../../context.ts";
import { type Address, readAddresses } from "../../ingress/addresses.ts";
import { noteProxies } from "../../ingress/proxy-note.ts";
import { printBelow, routeProblems, STATE_STYLES, timeText } from "../../ingress/views.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";

/** `orch domain ls` */
export async function domainLs({ client, json, quiet }: CommandContext): Promise<void> {
  if (json) return printJson(await client.get("/v1/domains"));
  const routes = await readAddresses(client);
  if (quiet) {
    for (const domain of new Set(routes.map((route) => route.domain))) print(domain);
    return;
  }
  const options = routes.map((route) => ("job" in route ? optionWords(route).join(", ") : ""));
  const hasOptions = options.some((words) => words !== "");
  printTable(
    [
      "ADDRESS",
      "SERVICE",
      "PORT",
      "HEALTHY",
      "STATE",
      "EXPIRES",
      ...(hasOptions ? ["OPTIONS"] : []),
    ],
    routes.map((route, row) => [
      route.url,
      ...serviceCells(route),
      route.state,
      timeText(route.certificate?.expiresAt, client.dateMs, "expired"),
      ...(hasOptions ? [options[row] || "-"] : []),
    ]),
    (row) => STATE_STYLES[routes[row]?.state ?? "serving"],
  );
  printBelow(routeProblems(routes, client.dateMs));
  await noteProxies(client, routes);
  if (routes.length === 0)
    note("A service gets a domain with `x-orch: {domain: shop.example.com}`.");
}

function serviceCells(route: Address): readonly string[] {
  if (!("job" in route)) return ["(page)", "-", "-"];
  const { job, service, port, healthyTasks, redirect } = route;
  return [`${job}.${service}`, ...(redirect ? ["-", "-"] : [String(port), String(healthyTasks)])];
}

/** The keys of the Compose file. `orch job inspect` has the lists of addresses and headers. */
function optionWords(route: DomainView): readonly string[] {
  return [
    route.redirect && `redirect ${route.redirect}`,
    route.password && `password ${route.password.name}`,
    route.allow && "allow",
    route.headers && "headers",
    route.stripsPrefix && "strip_prefix",
    route.isSticky && "sticky",
    route.protocol,
    route.hasPlainHttp && "plain_http",
    route.reusesConnections === false ? "reuse_connections false" : undefined,
    route.isChecked === false ? "check false" : undefined,
    route.requestsPerMinute === undefined
      ? undefined
      : `${route.requestsPerMinute} requests_per_minute`,
    route.outagePage && "outage_page",
  ].filter((word) => word !== undefined);
}
