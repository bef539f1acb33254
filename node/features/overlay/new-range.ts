import { getServers } from "node:dns";
import { fault, OrchError } from "../../../lib/errors.ts";
import { ipv4Number } from "../../../lib/net/ip-range.ts";
import { problemOf } from "../../../state/schemas/data-of.ts";
import { rangeSchema } from "../../../state/schemas/overlay/overlay.ts";
import { chooseRange, machineRoutes } from "./range.ts";
import { routeInRange } from "./requirements.ts";

/**
 * Returns the range for a new cluster: `wanted`, or else one that no route of this machine uses.
 * Throws OrchError `usage`.
 */
export async function newRange(wanted: string | null): Promise<string> {
  const routes = await machineRoutes();
  // The machine may reach its name servers through the default route.
  const servers = getServers().filter((server) => ipv4Number(server) !== null);
  const used = [...routes, ...servers.map((subnet) => ({ subnet, device: "" }))];
  const range = wanted ?? chooseRange(used);
  if (range === null) throw usage("this machine has routes to all private ranges");
  if (problemOf(rangeSchema, range) !== null)
    throw usage(`"${range}" is not an IPv4 subnet from /8 to /20`);
  const route = routeInRange(routes, range);
  if (route === undefined) return range;
  throw usage(`${range} overlaps this machine's route to ${route.subnet} on ${route.device}`);
}

function usage(problem: string): OrchError {
  const hint =
    "Name addresses that none of your networks use, as in --overlay-range 10.224.0.0/11.";
  return new OrchError(
    fault("usage", `--overlay-range: ${problem}`, hint, { flag: "overlay-range" }),
  );
}
