import { wantedRoutes } from "../../conditions/jobs.ts";
import type { DomainView } from "../../contract/ingress.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import { fault, faultOf, OrchError } from "../../lib/errors.ts";
import type { CommandContext } from "../context.ts";
import { commandsOf } from "../output/command-line.ts";
import { note, print } from "../output/output.ts";
import { lastLines, outputLines, undoAdvice } from "../wait/job-errors.ts";
import { noteProxies } from "./proxy-note.ts";
import { routeProblems } from "./views.ts";

type Context = Omit<CommandContext, "timeoutMs">;

/** Prints the addresses of a job's routes, and says why any is not served. It never fails. */
export async function showRoutes(context: Context, job: string): Promise<void> {
  try {
    const routes = routesOf(job, await context.client.get("/v1/domains"));
    await printRoutes(context, routes, routes);
  } catch (error) {
    note(`The state of its domains is not known: ${faultOf(error).message}.`);
  }
}

/**
 * Prints the routes of a job whose tasks run. Throws OrchError `cannot-place` if its deployment has
 * failed at one.
 */
export async function requireRoutes(context: CommandContext, job: JobView): Promise<void> {
  const { client, json, quiet } = context;
  const unserved = (all: readonly DomainView[]): readonly DomainView[] =>
    wantedRoutes({ job, tasks: [], routes: routesOf(job.name, all) }).filter(
      ({ state }) => state === "waiting" || state === "failing",
    );
  const all = await client.get("/v1/domains").catch((error: unknown) => {
    const cause = faultOf(error);
    const message = `Job ${job.name} runs, but the state of its domains is not known: ${cause.message}`;
    throw new OrchError({ ...cause, message }, error);
  });
  const [routes, failed] = [
    routesOf(job.name, all),
    job.deployment?.outcome === "succeeded" ? [] : unserved(all),
  ];
  const failure = job.deployment?.failure;
  // The error says what such a route answers.
  const others = routes.filter(
    (route) => !failed.includes(route) && !(failure && route.probeStatus),
  );
  if (!json && !quiet) await printRoutes(context, routes, others);
  if (failed.length > 0 || failure)
    throw notServed(client, job, failed, failure ? await lastLines(client, failure) : []);
}

function routesOf(job: string, all: readonly DomainView[]): readonly DomainView[] {
  return all.filter((route) => route.job === job && route.state !== "stopped");
}

async function printRoutes(
  { client }: Context,
  routes: readonly DomainView[],
  explained: readonly DomainView[],
): Promise<void> {
  for (const { url, job, service, state, redirect } of routes) {
    const mark = state === "waiting" ? ", not served yet" : ", not served";
    const goal = redirect === undefined ? `${job}.${service}` : `redirects to ${redirect}`;
    print(`${url}  ${goal}${state === "serving" ? "" : mark}`);
  }
  for (const line of routeProblems(explained, client.dateMs)) note(line);
  await noteProxies(client, routes);
}

function notServed(
  { dateMs }: Context["client"],
  job: JobView,
  routes: readonly DomainView[],
  output: readonly string[],
): OrchError {
  const { name, version, deployment, conditions } = job;
  const what = routes.length <= 1 ? "an address is" : `${routes.length} addresses are`;
  const lines = [
    `Job ${name} runs, but ${what} not served`,
    ...routeProblems(routes, dateMs).map((line) => `  ${line}`),
    ...(routes.length === 0 ? [`  ${deployment?.failure?.cause}`] : []),
    ...outputLines(deployment?.failure?.task ?? null, output),
  ];
  const routeCode = deployment?.failure?.routeCode;
  const shown = routeCode === "route-errors" ? "server-errors" : routeCode;
  const condition = conditions?.find(({ code }) => code === shown);
  const [remedy] = condition === undefined ? [] : commandsOf({ ...condition, diagnosis: null });
  const next =
    remedy === undefined
      ? "`orch status` shows all problems, also those of other proxies."
      : `${remedy.purpose}: \`${remedy.command}\`.`;
  const undo = routeCode?.startsWith("route-") ? undoAdvice(job) : [];
  const hint = [`The job keeps running in version ${version}.`, next, ...undo].join(" ");
  return new OrchError(fault("cannot-place", lines.join("\n"), hint, { job: name, routes }));
}
