import type { DomainView } from "../contract/ingress.ts";
import { someInWords } from "../lib/words.ts";
import { answerText, NO_ANSWER, type SickTask } from "../state/ingress/answers.ts";
import { advice, type Draft, logsOf } from "./condition.ts";

/* Names the tasks that the proxies have found sick. */

/** A shorter sickness may be a busy moment. */
const SHOWN_AFTER_MS = 10_000;

/** Of several reports on one task, returns the one that says most. */
export function worstReports(reports: readonly SickTask[]): readonly SickTask[] {
  const sorted = reports.toSorted(
    (a, b) => Number(a.siblings === "work") - Number(b.siblings === "work") || a.forMs - b.forMs,
  );
  const byTask = new Map(sorted.map((each) => [each.task, each]));
  return [...byTask.values()].toSorted((a, b) => a.slot - b.slot);
}

export function isNamed({ siblings, status, forMs }: SickTask): boolean {
  const isToBlame = siblings !== "unknown" && (siblings !== "fail" || status === NO_ANSWER);
  return isToBlame && forMs >= SHOWN_AFTER_MS;
}

/** `routes` are those of the service `name`. If all its tasks give errors, none is to blame. */
export function* sickTaskDrafts(
  name: string,
  routes: readonly Pick<DomainView, "sickTasks">[],
): Iterable<Draft> {
  const sick = worstReports(routes.flatMap(({ sickTasks = [] }) => sickTasks)).filter(isNamed);
  const [first] = sick;
  if (first === undefined) return;
  const { task, slot, status, siblings } = first;
  const names = someInWords(sick.map((each) => `${name}.${each.slot}`));
  const what = status === null ? "errors for most requests" : answerText(status);
  const others = siblings === "work" ? ", while other replicas work" : "";
  const isOut = sick.every((each) => each.isOut);
  yield {
    code: "task-sick",
    severity: isOut ? "warning" : "critical",
    summary: `${names} ${sick.length === 1 ? "fails its" : "fail their"} visitors`,
    cause: `${name}.${slot} gives ${what}${others}. ${isOut ? "It gets no visitors until it works again" : "Visitors still reach it"}`,
    task,
    diagnosis: logsOf(task),
    remedy: advice("Start its tasks anew", "restart", name),
  };
}
