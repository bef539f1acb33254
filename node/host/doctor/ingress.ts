import type { FindingView } from "../../../contract/doctor.ts";
import { someInWords } from "../../../lib/words.ts";
import type { IngressSurvey } from "../../features/ingress/survey.ts";
import { note, problem } from "./finding.ts";

/**
 * What is wrong with the proxies and the domains. A domain belongs to no machine, so its findings
 * name no node. A proxy whose node is silent is left to the check of that node, and so is a
 * closed port.
 */
export function judgeIngress(survey: IngressSurvey): FindingView[] {
  const { proxies, routes, page, fault } = survey;
  const addresses = page ? [...routes, { ...page, path: "/" }] : routes;
  const troubled = addresses.flatMap(({ domain, path, state, problem: trouble }) =>
    trouble === null || trouble.code === "port-blocked"
      ? []
      : { state, name: path === "/" ? domain : domain + path, ...trouble },
  );
  // One cause, such as an ingress that is not enabled, may hit all domains.
  const causes = Map.groupBy(troubled, ({ message, hint }) => `${message}\n${hint}`);
  return [
    ...(fault === null
      ? []
      : [on("", `The ingress could not be checked: ${fault.message}`, fault.hint)]),
    ...proxies.flatMap(({ name, state, problem: trouble }) =>
      state === "failing" && trouble !== null && trouble.code !== "port-blocked"
        ? on(name, trouble.message, trouble.hint)
        : [],
    ),
    ...[...causes.values()].flatMap((group) => {
      const names = someInWords(group.map(({ name }) => name));
      return group
        .slice(0, 1)
        .map(({ state, message, hint }) =>
          on("", `${names}: ${message}`, hint, state === "waiting" ? note : problem),
        );
    }),
  ];
}

function on(
  node: string,
  message: string,
  hint: string,
  kind: typeof problem = problem,
): FindingView {
  return { node, ...kind("ingress", message, null, hint) };
}
