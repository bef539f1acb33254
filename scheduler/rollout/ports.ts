import type { Millis } from "../../lib/millis.ts";
import type { Task } from "../../state/tasks/task.ts";
import { isPassive } from "../../state/tasks/active.ts";

/* Without a health check, a task on trial waits for the ports of the old task (decision 0051). */

/** The longest wait for a port that is not declared. A new version may have dropped it. */
export const PORT_WAIT_MS = 120_000;
/** From here on, Linux gives out ports at random. */
const FIRST_RANDOM_PORT = 32_768;

export interface PortWait {
  readonly port: number;
  /** When the task no longer waits. Infinity if it fails without the port. */
  readonly untilMs: Millis;
}

/**
 * Returns the port for which a task on trial waits, or null. `slot`: the tasks of its slot.
 * `proven`: a task of its version for which `hasWaitedOut` holds, so that its ports are enough.
 */
export function portWait(task: Task, slot: readonly Task[], proven?: Task): PortWait | null {
  const { trial, healthy, listens = [], startedAtMs } = task;
  if (trial === undefined || healthy !== null || listens === null || startedAtMs === null)
    return null;
  // A passive replica may open its ports only when it takes over.
  if (isPassive(task)) return null;
  const before = slot.findLast((each) => each.trial === undefined);
  const old = task.formerListens ?? before?.listens ?? [];
  const missing = old.filter((port) => !listens.includes(port));
  const declared =
    missing.find((port) => isDeclared(task, port)) ??
    servedPorts(task, before).find((port) => !listens.includes(port));
  if (declared !== undefined) return { port: declared, untilMs: Infinity };
  const isNeeded = (port: number): boolean =>
    port < FIRST_RANDOM_PORT && (proven === undefined || proven.listens?.includes(port) === true);
  const [port, ...more] = missing.filter(isNeeded);
  // As many new ports as missing ones mean that the program has moved to other ports.
  const added = listens.filter((each) => each < FIRST_RANDOM_PORT && !old.includes(each));
  if (port === undefined || added.length > more.length) return null;
  return { port, untilMs: startedAtMs + PORT_WAIT_MS };
}

/** Whether a task passed only after the whole wait. One that passed earlier may open more ports. */
export function hasWaitedOut({ startedAtMs, promotedAtMs = 0 }: Task): boolean {
  return startedAtMs !== null && promotedAtMs >= startedAtMs + PORT_WAIT_MS;
}

/** The ports of `task` behind the published ports that `before` has answered. */
function servedPorts({ spec }: Task, before: Task | undefined): readonly number[] {
  const answered = new Set(
    before?.spec.ports
      .filter(
        ({ container, protocol }) => protocol === "tcp" && before.listens?.includes(container),
      )
      .flatMap(({ host }) => host ?? []),
  );
  return spec.ports
    .filter(({ host, protocol }) => protocol === "tcp" && host !== null && answered.has(host))
    .map(({ container }) => container);
}

function isDeclared({ spec }: Task, port: number): boolean {
  if (spec.routes?.some((route) => route.port === port) === true) return true;
  if (spec.options.expose?.includes(`${port}/tcp`) === true) return true;
  return spec.ports.some(({ container, protocol }) => container === port && protocol === "tcp");
}
