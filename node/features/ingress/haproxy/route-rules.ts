import { hasOption } from "./route-options.ts";
import { type ProxySetup, text } from "./setup.ts";

/** Each backend that reaches the tasks of a route with options needs these, after `splitEntry`. */
export function routeRules(_setup: ProxySetup): string {
  return `http-request return status 503 ${text("This address is closed.")} if ${hasOption("closed", "txn.entry")}`;
}
