import type { EndpointRow } from "../overlay/rows.ts";
import { type Route, routeKey } from "./routes.ts";

/** A route with the port and protocol of one task. They differ for an old task during an update. */
export function routeAt({ routePorts, routeProtocols }: EndpointRow, route: Route): Route {
  const port = routePorts?.find(({ wanted }) => wanted === route.port)?.own ?? route.port;
  const other = routeProtocols?.find((each) => each.route === routeKey(route));
  if (other === undefined) return { ...route, port };
  const { protocol: _wanted, ...rest } = route;
  return { ...rest, port, ...(other.own !== null && { protocol: other.own }) };
}

/** The address and port at which a task gets the requests of a route. */
export function targetOf(row: EndpointRow, route: Route): string {
  return `${row.address}:${routeAt(row, route).port}`;
}
