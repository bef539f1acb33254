import type { DomainView } from "../../contract/ingress.ts";
import { faultOf } from "../../lib/errors.ts";
import type { CommandContext } from "../context.ts";
import { note, print } from "../output/output.ts";
import { poll } from "../wait/poll.ts";
import { routeProblems } from "./views.ts";

/**
 * Prints the addresses of a job's routes, and says why any is not served. Waits up to `waitMs` for
 * first certificates. The command has done its work by then, so a failed read is only a note.
 */
export async function showRoutes(
  context: Omit<CommandContext, "timeoutMs">,
  job: string,
  waitMs: number,
): Promise<void> {
  const isOwn = (route: DomainView): boolean => route.job === job && route.state !== "stopped";
  const isSilent = context.json || context.quiet;
  try {
    const all = await poll<readonly DomainView[]>(context, "/v1/domains", waitMs, (routes) =>
      routes
        .filter((route) => isOwn(route) && route.state === "waiting" && route.problem === null)
        .map(({ domain }) => ({ key: domain, text: "waiting for its certificate" })),
    );
    if (isSilent) return;
    const routes = all.filter(isOwn);
    for (const { url, service, state } of routes)
      print(`${url}  ${job}.${service}${state === "serving" ? "" : ", not served yet"}`);
    for (const line of routeProblems(routes, context.client.dateMs)) note(line);
  } catch (error) {
    if (!isSilent) note(`The state of its domains is not known: ${faultOf(error).message}.`);
  }
}
